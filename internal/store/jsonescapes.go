package store

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// JSON has a short escape for each of escapedBytes: a backslash and the letter at the same index.
const (
	escapedBytes  = "\"\\/\b\f\n\r\t"
	escapeLetters = `"\/bfnrt`
)

// ContainsText reports whether a payload contains text, as it is stored or with its JSON escapes
// decoded. Encoders differ in what they escape: Go writes & as \u0026, and Python ü as \u00fc.
func ContainsText(payload, text string) bool {
	return strings.Contains(payload, text) || strings.Contains(Unescape(payload), text)
}

// escapeFor returns the common start of the escapes that can stand for a part of text.
func escapeFor(text string) string {
	if strings.ContainsAny(text, escapedBytes) {
		return `\`
	}
	return `\u`
}

// Unescape decodes the JSON escapes in s, which need not be JSON. All other bytes stay.
func Unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	out := make([]byte, 0, len(s))
	for {
		i := strings.IndexByte(s, '\\')
		if i < 0 || i == len(s)-1 {
			return string(append(out, s...))
		}
		r, size := decodeEscape(s[i:])
		out = utf8.AppendRune(append(out, s[:i]...), r)
		s = s[i+size:]
	}
}

// decodeEscape reads the escape at the start of s. Of an invalid one it reads only the backslash.
func decodeEscape(s string) (r rune, size int) {
	if i := strings.IndexByte(escapeLetters, s[1]); i >= 0 {
		return rune(escapedBytes[i]), 2
	}
	first, ok := codeUnit(s)
	if !ok {
		return '\\', 1
	}
	second, _ := codeUnit(s[codeUnitSize:])
	if pair := utf16.DecodeRune(first, second); pair != utf8.RuneError {
		return pair, 2 * codeUnitSize
	}
	return first, codeUnitSize
}

const codeUnitSize = len(`\u0000`)

// codeUnit reads \uXXXX at the start of s.
func codeUnit(s string) (rune, bool) {
	if len(s) < codeUnitSize || !strings.HasPrefix(s, `\u`) {
		return 0, false
	}
	n, err := strconv.ParseUint(s[2:codeUnitSize], 16, 16)
	return rune(n), err == nil
}
