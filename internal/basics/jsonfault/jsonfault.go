// Package jsonfault says why a text is not JSON, in the same words with every version of Go.
//
// Go 1.27 has a new implementation of encoding/json, with other messages and offsets for some
// mistakes. Users read these messages in the refusals of the HTTP API, which should not depend on
// the compiler that has built a node.
package jsonfault

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// Syntax is a character that JSON does not allow in its place.
type Syntax struct {
	Index        int  // of the character's first byte, counted from 0
	FollowsValue bool // the text begins with a complete value, and should have ended there
	message      string
}

func (s *Syntax) Error() string { return s.message }

// Find returns the first mistake of a text that should be one JSON value, or nil. The error is io.EOF
// if the text is blank, io.ErrUnexpectedEOF if the value ends too early, and otherwise a *Syntax.
func Find(text []byte) error {
	err := json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage))
	followsValue := err == nil
	if followsValue {
		err = json.Unmarshal(text, new(json.RawMessage))
	}
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	if !ok {
		return err
	}
	index, message := describe(text, syntax)
	return &Syntax{Index: index, FollowsValue: followsValue, message: message}
}

var (
	// quotedCharacter matches the start of a message, up to the words that say where the character is.
	quotedCharacter = regexp.MustCompile(`^invalid character '.+?' `)
	// beforeBadEscape matches a text up to the backslash of its first invalid escape sequence.
	beforeBadEscape = regexp.MustCompile(`^(?:[^\\]|\\["\\/bfnrt]|\\u[[:xdigit:]]{4})*`)
)

// describe keeps the words on which the versions of Go agree, and replaces the others.
func describe(text []byte, syntax *json.SyntaxError) (index int, message string) {
	// In a character of several bytes, the offset is behind the first byte with Go 1.26, and behind the last with 1.27.
	_, size := utf8.DecodeLastRune(text[:syntax.Offset])
	index = int(syntax.Offset) - size
	where := quotedCharacter.ReplaceAllString(syntax.Error(), "")
	switch {
	case strings.Contains(where, "escape"):
		return len(beforeBadEscape.Find(text)), "invalid escape sequence in string literal"
	case strings.Contains(where, "max depth"):
		return index, "objects and arrays are nested too deeply"
	case strings.HasPrefix(where, "in string"):
		where = "in string literal"
	case strings.HasSuffix(where, "numeric literal"):
		where = "in numeric literal"
	}
	character, _ := utf8.DecodeRune(text[index:])
	return index, fmt.Sprintf("invalid character %q %s", character, where)
}
