package input

import (
	"bytes"
	"encoding/json"
	"errors"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

var (
	errUnmarkedUTF16 = errors.New("is UTF-16 without a byte-order mark; save the file as UTF-8")
	errUTF32         = errors.New("is UTF-32; save the file as UTF-8")
)

// DecodeJSON treats a payload that is JSON apart from its encoding as a file of jobs is treated. If a
// byte-order mark names UTF-8 or UTF-16, it returns plain UTF-8. Any other encoding is an error, because
// the bytes do not say whether 0xFC is the ü of Windows-1252 or a letter of another code page.
// A payload that is not JSON in any encoding is returned unchanged.
func DecodeJSON(payload []byte) ([]byte, error) {
	text, err := plaintext.Decode(payload)
	switch {
	case err == nil && json.Valid(text): // json.Valid accepts any bytes inside a string
		return text, plaintext.Check(text)
	case isJSONIn(payload, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)):
		return nil, errUnmarkedUTF16
	case isJSONIn(payload, utf32.All...), isJSONIn(payload, utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)):
		return nil, errUTF32
	}
	return payload, nil
}

// isJSONIn reports whether a payload is a JSON object or array in one of these wide encodings. Other
// JSON values do not count, because the binary number 0x31 0x00 is also the text "1" in UTF-16.
func isJSONIn(payload []byte, encodings ...encoding.Encoding) bool {
	if bytes.IndexByte(payload, 0) < 0 {
		return false
	}
	for _, e := range encodings {
		if text, err := e.NewDecoder().Bytes(payload); err == nil && beginsLikeJSON(text) && json.Valid(text) {
			return true
		}
	}
	return false
}
