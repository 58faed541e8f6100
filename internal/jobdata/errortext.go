package jobdata

import (
	"crypto/sha256"
	"encoding/base32"
	"regexp"
	"strings"
	"unicode/utf8"
)

// clean returns an error text as it is stored.
func clean(s string) string { return CutError(s, MaxErrorText) }

// CutError returns s as valid UTF-8 of at most limit bytes. It cuts out the middle, because Go and
// Java name the cause first and Python last. It also keeps the start of the line with the exception.
func CutError(s string, limit int) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= limit {
		return s
	}
	first, rest, _ := strings.Cut(s, "\n")
	if at := ExceptionLine.FindStringIndex(rest); at != nil {
		start, end := len(first)+1+at[0], len(first)+1+at[1]
		if end > limit/2-2*len(cutMark) && start <= len(s)-limit/2+1 { // neither half has it
			head := CutText(s[:start-1], limit/4) + "\n"
			return head + cutMiddle(s[start:], limit-len(head))
		}
	}
	return cutMiddle(s, limit)
}

// cutMiddle keeps both ends of a valid text.
func cutMiddle(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return CutText(s, limit/2) + " " + strings.ToValidUTF8(s[len(s)-limit/2+1:], "")
}

const cutMark = " [cut]"

// CutText returns the start of s as valid UTF-8 of at most limit bytes, and marks a truncation.
func CutText(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit] + cutMark // a bound on the work below
	}
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= limit {
		return s
	}
	end := limit - len(cutMark)
	for !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + cutMark
}

// ExceptionLine finds the line of a stack trace that says what happened, such as "KeyError: 'name'".
var ExceptionLine = regexp.MustCompile(`(?m)^[\w.$]*(?:Error|Exception)\b.*`)

var causeEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// CauseCode returns a short hash that identifies the dead jobs with the same kind and error. text is the
// error, from which the caller has removed the numbers. The hash must stay stable: users save the codes,
// and two releases can share a namespace.
func CauseCode(kind, text string) string {
	sum := sha256.Sum256([]byte(kind + "\n" + text))
	return strings.ToLower(causeEncoding.EncodeToString(sum[:5]))
}
