package jobdata

import (
	"regexp"
	"slices"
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

// ContainsText reports whether FindText finds text in a payload.
func ContainsText(payload, text string) bool {
	_, from, _ := FindText(payload, text)
	return from >= 0
}

// FindText looks for one of the spellings of text in a payload, as it is stored or with its JSON escapes decoded.
// Encoders differ in what they escape: Go writes & as \u0026, and Python ü as \u00fc. It returns the form of the
// payload that has the text, and the place of the text in it. from is -1 if there is none.
func FindText(payload, text string) (form string, from, to int) {
	all := Spellings(text)
	for _, decode := range []bool{false, true} {
		if decode {
			payload = Unescape(payload)
		}
		for _, spelling := range all {
			if i := strings.Index(payload, spelling); i >= 0 {
				return payload, i, i + len(spelling)
			}
		}
	}
	return payload, -1, -1
}

// These match the punctuation of JSON with the spaces around it, as far as a part of a text can show.
var (
	jsonColon   = regexp.MustCompile(`"\s*:\s*`)
	jsonComma   = regexp.MustCompile(`,\s*(["{\[\d-]|true|false|null)`)
	jsonOpening = regexp.MustCompile(`([{\[])\s+`)
	jsonClosing = regexp.MustCompile(`\s+([}\]])`)
)

// Spellings returns a text, and the other ways in which encoders write it if it contains a key of JSON. A user copies
// `"order": 4711` from an indented page, but Go and JavaScript store `"order":4711`. Python stores a space after each
// colon and comma.
func Spellings(text string) []string {
	all := []string{text}
	if !strings.Contains(text, `":`) {
		return all
	}
	bare := jsonClosing.ReplaceAllString(jsonOpening.ReplaceAllString(strings.TrimSpace(text), "$1"), "$1")
	for _, space := range []string{"", " "} {
		spelling := jsonComma.ReplaceAllString(jsonColon.ReplaceAllString(bare, `":`+space), ","+space+"$1")
		if !slices.Contains(all, spelling) {
			all = append(all, spelling)
		}
	}
	return all
}

// EscapeFor returns the common start of the escapes that can stand for a part of text.
func EscapeFor(text string) string {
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
