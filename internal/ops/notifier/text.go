package notifier

import (
	"regexp"
	"strings"
	"unicode"
)

// mention matches an @ that a chat would turn into a mention, such as @channel. It does not match the @ of an
// ordinary mail address.
var mention = regexp.MustCompile(`(?i)\B@\w|@(?:everyone|here|channel|all)\b`)

// markup defuses the tags of Slack and HTML, and the links of Markdown. It uses characters that look similar,
// and not entities such as &lt;, because a mail would show an entity as it is.
var markup = strings.NewReplacer("<", "‹", ">", "›", "](", "] (")

// plain returns text as one line that no chat or terminal takes for markup. Problems quote errors and names,
// which third parties can write. Without plain, an error that contains "@channel" would alert a whole chat, and
// an error could place a disguised link in a message.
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
