package notifier

import (
	"regexp"
	"strings"
	"unicode"
)

// mention matches an @ that a chat would resolve. That of a mail address stays.
var mention = regexp.MustCompile(`(?i)\B@\w|@(?:everyone|here|channel|all)\b`)

// markup replaces what begins a tag of Slack or HTML, and the target of a link in Markdown. Similar
// characters also suit mail, which would show entities as they are.
var markup = strings.NewReplacer("<", "‹", ">", "›", "](", "] (")

// plain returns one line that no chat or terminal takes for markup. Problems quote errors and names,
// which third parties can write.
func plain(text string) string {
	text = strings.Map(func(r rune) rune {
		switch {
		case unicode.Is(unicode.Bidi_Control, r):
			return -1
		case unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp):
			return ' '
		}
		return r
	}, text)
	return mention.ReplaceAllStringFunc(markup.Replace(text), func(m string) string { return "＠" + m[1:] })
}
