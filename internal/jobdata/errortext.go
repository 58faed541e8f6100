package jobdata

import (
	"crypto/sha256"
	"encoding/base32"
	"regexp"
	"strings"
	"unicode/utf8"
)

// The error of a failed attempt can be a stack trace of any length, and can contain bytes that are not UTF-8. Redis
// keeps up to ten errors for each job, so each text is cut to 4 KiB before it is stored. The functions here shorten
// such a text and keep the parts that say what went wrong. CauseCode gives equal errors a common code, by which
// users select the dead jobs of one cause.

// clean returns an error text as a job's history stores it: valid UTF-8 of at most MaxErrorText bytes.
func clean(s string) string { return CutError(s, MaxErrorText) }

// CutError returns s as valid UTF-8 of at most limit bytes. It cuts out the middle, because Go and Java name the
// cause first and Python names it last. If the line with the exception lies in that middle, CutError also keeps the
// start of that line.
func CutError(s string, limit int) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= limit {
		return s
	}
	first, rest, _ := strings.Cut(s, "\n")
	if at := ExceptionLine.FindStringIndex(rest); at != nil {
		start, end := len(first)+1+at[0], len(first)+1+at[1]
		// the line would be in neither of the kept halves
		if end > limit/2-2*len(cutMark) && start <= len(s)-limit/2+1 {
			head := CutText(s[:start-1], limit/4) + "\n"
			return head + cutMiddle(s[start:], limit-len(head))
		}
	}
	return cutMiddle(s, limit)
}

// cutMiddle shortens s to at most limit bytes by cutting out its middle. s must be valid UTF-8.
func cutMiddle(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return CutText(s, limit/2) + " " + strings.ToValidUTF8(s[len(s)-limit/2+1:], "")
}

const cutMark = " [cut]"

// CutText returns the start of s as valid UTF-8 of at most limit bytes. If text was cut off, the result ends in "
// [cut]".
func CutText(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit] + cutMark // so that a huge text is not validated as a whole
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
