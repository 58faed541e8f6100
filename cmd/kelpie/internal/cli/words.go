package cli

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

// Some settings hold a command line as one string, such as the command of a job or the flag --ssh. Kelpie runs such
// a command without a shell, so it must split the string into words itself. Users often write these strings as they
// would for a shell, and SplitWords tells them when that would silently do something else. Similar finds the names
// for a "did you mean" hint.

// errQuote is an error of SplitWords.
var errQuote = errors.New("a quote or a backslash at the end is not closed")

// shellSyntax lists the characters of a shell's operators and expansions that are common in the lines of a crontab.
const shellSyntax = "|&;<>$`*"

const (
	warnShell     = `no shell runs it, so the program gets %s as text; for a shell write [sh, -c, '...'] in the file or sh -c '...', else put it in quotes`
	warnBackslash = `a backslash outside quotes is dropped; write \\ to pass one on`
)

// SplitWords splits a command line at spaces. Quotes and backslashes work as in a shell, but nothing is expanded.
//
// An operator outside of quotes is an error, because "backup && upload" would otherwise succeed without an upload.
// The warning names the first thing outside of quotes that is probably a mistake: other syntax of a shell, or a
// backslash before a letter or a digit.
func SplitWords(s string) (words []string, warning string, err error) {
	var word strings.Builder
	var quote rune
	begun, escaped := false, false
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		char := s[:size] // the original bytes, even if they are not valid UTF-8
		s = s[size:]
		switch {
		case escaped:
			if quote != 0 && !strings.ContainsRune("\"\\$`", r) {
				word.WriteByte('\\')
			}
			if warning == "" && quote == 0 && (unicode.IsLetter(r) || unicode.IsDigit(r)) {
				warning = warnBackslash
			}
			word.WriteString(char)
			escaped = false
		case r == '\\' && quote != '\'':
			begun, escaped = true, true
		case r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			begun, quote = true, r
		case quote == 0 && unicode.IsSpace(r):
			if begun {
				words = append(words, word.String())
				word.Reset()
				begun = false
			}
		case quote == 0 && isOperator(r, begun, s):
			return nil, "", fmt.Errorf(warnShell, char)
		default:
			if warning == "" && quote == 0 && (strings.ContainsRune(shellSyntax, r) || r == '~' && !begun) {
				warning = fmt.Sprintf(warnShell, char)
			}
			begun = true
			word.WriteString(char)
		}
	}
	if quote != 0 || escaped {
		return nil, "", errQuote
	}
	if begun {
		words = append(words, word.String())
	}
	return words, warning, nil
}

// isOperator reports whether r, followed by the text rest, begins an operator of a shell. Inside a word, such as a
// URL with a & or a ;, these characters are more likely meant as text.
func isOperator(r rune, isInWord bool, rest string) bool {
	separatesCommands := r == ';' && strings.HasPrefix(rest, " ")
	beginsWord := !isInWord && strings.ContainsRune("|&;<>", r)
	return separatesCommands || beginsWord
}

// Similar returns the names that begin with word, or whose edit distance from word is at most letters.
func Similar(word string, names []string, letters int) []string {
	all := cobra.Command{SuggestionsMinimumDistance: letters} // cobra computes the distance
	for _, name := range names {
		all.AddCommand(&cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}})
	}
	return all.SuggestionsFor(word)
}
