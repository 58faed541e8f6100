// Package plaintext reads text files in the encodings in which editors save them. Some Windows programs begin a
// UTF-8 file with a byte-order mark, or write UTF-16 with such a mark. A configuration file, a token file or a
// crontab would then look right in the editor and still fail to parse. This package converts both forms to plain
// UTF-8, and finds the first byte of a text that is not UTF-8.
package plaintext

import (
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader returns the text of r as UTF-8, without its byte-order mark. Text without a mark passes unchanged, even
// if it is not UTF-8. Use Check to detect that.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(encoding.Nop.NewDecoder()))
}

// Decode is NewReader for text in memory. It may return b itself. Damaged UTF-16 is no error, because the
// decoder puts U+FFFD in its place.
func Decode(b []byte) []byte {
	if len(b) > 0 && b[0] < utf8.RuneSelf { // no mark
		return b
	}
	text, _, _ := transform.Bytes(unicode.BOMOverride(encoding.Nop.NewDecoder()), b)
	return text
}

// ErrNotUTF8 is returned by Check.
var ErrNotUTF8 = errors.New("is not UTF-8; save the file as UTF-8")

// Check returns an error that names the first byte that is not UTF-8, counted
// from 1.
func Check(text []byte) error {
	if i := Invalid(text); i >= 0 {
		return fmt.Errorf("byte %d (0x%02X) %w", i+1, text[i], ErrNotUTF8)
	}
	return nil
}

// Invalid returns the index of the first byte that is not UTF-8, or -1.
func Invalid(text []byte) int {
	if utf8.Valid(text) {
		return -1
	}
	for i := 0; ; {
		r, size := utf8.DecodeRune(text[i:])
		if r == utf8.RuneError && size == 1 {
			return i
		}
		i += size
	}
}
