package cli

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

// errQuote is an error of SplitWords.
var errQuote = errors.New("a quote or a backslash at the end is not closed")

// shellSyntax has the operators and expansions of a shell that lines of a crontab use.
const shellSyntax = "|&;<>$`*"

const (
	warnShell     = `no shell runs it, so the program gets %s as text; for a shell write [sh, -c, '...'] in the file or sh -c '...', else put it in quotes`
	warnBackslash = `a backslash outside quotes is dropped; write \\ to pass one on`
)

// SplitWords splits a command line at spaces. Quotes and backslashes group words as in a
// shell; nothing is expanded. An operator outside quotes is an error: "backup && upload" would
// succeed without an upload. The warning names the first probable mistake outside quotes: other syntax
// of a shell, or a backslash before a letter or a digit.
func SplitWords(s string) (words []string, warning string, err error) {
	var word strings.Builder
	var quote rune
	begun, escaped := false, false
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		char := s[:size] // as it is, also where it is not UTF-8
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

// isOperator reports whether a shell's operator begins with r, which the text rest follows. Inside a word, such as
// a URL with a & or a ;, these characters are more likely meant as text.
func isOperator(r rune, isInWord bool, rest string) bool {
	separatesCommands := r == ';' && strings.HasPrefix(rest, " ")
	beginsWord := !isInWord && strings.ContainsRune("|&;<>", r)
	return separatesCommands || beginsWord
}

// Similar returns those of some names that begin with a word, or differ from it in at most so many letters.
func Similar(word string, names []string, letters int) []string {
	all := cobra.Command{SuggestionsMinimumDistance: letters} // cobra computes the distance
	for _, name := range names {
		all.AddCommand(&cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}})
	}
	return all.SuggestionsFor(word)
}
