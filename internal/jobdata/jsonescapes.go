package jobdata

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// A user searches the payloads of a queue for "Müller", but a Python producer has stored that name as
// "M\u00fcller". A plain comparison of bytes would miss the job. JSON encoders differ in which characters they
// escape, and in where they put spaces. The functions here let a search find a text in each of these forms, without
// parsing the payload, which need not be JSON.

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

// FindText looks for any of the Spellings of text in a payload: first in the payload as it is stored, and then with
// its JSON escapes decoded. For example, Go writes & as \u0026. form is the version of the payload that contains
// the text, and form[from:to] is the match. from is -1 if nothing matches.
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

// These patterns match the punctuation of JSON with the spaces around it. A search text is only a fragment of JSON,
// so they can only guess what is punctuation and what is inside a string.
var (
	jsonColon   = regexp.MustCompile(`"\s*:\s*`)
	jsonComma   = regexp.MustCompile(`,\s*(["{\[\d-]|true|false|null)`)
	jsonOpening = regexp.MustCompile(`([{\[])\s+`)
	jsonClosing = regexp.MustCompile(`\s+([}\]])`)
)

// Spellings returns text and, if text contains a key of a JSON object, the other ways in which encoders write it.
// For example, a user copies `"order": 4711` from an indented page, but Go and JavaScript store `"order":4711`.
// Python stores a space after each colon and comma.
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

// EscapeFor returns the prefix that all JSON escapes for the characters of text share. A payload without this
// prefix cannot contain text in an escaped form, so a search need not decode it.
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

// decodeEscape decodes the escape at the start of s, and returns how many bytes it has read. If the escape is
// invalid, it reads only the backslash.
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
