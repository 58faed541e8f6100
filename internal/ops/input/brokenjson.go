package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/kelpiehq/kelpie/internal/basics/jsonfault"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// BrokenJSON returns the fault of a payload that begins like a JSON object or array, and is none.
// JSON in another encoding than UTF-8 is such a fault too.
func BrokenJSON(payload []byte) error {
	text, hasBOM := bytes.CutPrefix(payload, []byte("\uFEFF"))
	switch decoded, err := DecodeJSON(text); {
	case errors.Is(err, plaintext.ErrNotUTF8):
		return err
	case err != nil:
		return fmt.Errorf("it %w", err)
	case !bytes.Equal(decoded, text) && !hasBOM:
		return errors.New("it is in UTF-16; save the file as UTF-8")
	}
	switch text = bytes.TrimSpace(text); {
	case len(text) == 0 || text[0] != '{' && text[0] != '[':
		return nil
	case hasBOM:
		return errors.New("it begins with a byte order mark")
	}
	err := jsonfault.Find(text)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("unexpected end of JSON input")
	}
	return err
}

// wrapping matches what people and editors put before JSON: comments, and the fence of a block of Markdown.
var wrapping = regexp.MustCompile(`^(?s:\s*(?:(?://|#|` + "```" + `)[^\n]*\n|/\*.*?\*/))+`)

// DamagedJSON is BrokenJSON, but also finds JSON in UTF-16, behind a comment or in a block of Markdown.
// Other text is no damaged JSON, also if it begins with a bracket.
func DamagedJSON(payload []byte) error {
	text, hasBOM := bytes.CutPrefix(payload, []byte("\uFEFF"))
	narrow := bytes.ReplaceAll(bytes.TrimLeft(payload, "\xff\xfe"), []byte{0}, nil)
	inner := wrapping.ReplaceAll(text, nil)
	switch {
	case json.Valid(payload):
		return nil
	case hasBOM && json.Valid(text):
		return errors.New("it begins with a byte order mark")
	case bytes.IndexByte(payload, 0) >= 0 && beginsLikeJSON(narrow):
		return errors.New("it is in UTF-16")
	case !beginsLikeJSON(inner):
		return nil
	case len(inner) < len(text):
		return errors.New("it begins with a comment or a fence of Markdown")
	}
	return BrokenJSON(payload)
}

// jsonStart matches the start of an object or an array, also with the mistakes of typed JSON.
var jsonStart = regexp.MustCompile(`^\s*(?:\{\s*(?:$|["'“}/#]|\w+\s*:)|\[\s*(?:$|["'“{\[\]/#]|(?:-?\d[\d.]*|true|false|null)\s*(?:[,\]]|$)))`)

func beginsLikeJSON(text []byte) bool { return jsonStart.Match(text) }
