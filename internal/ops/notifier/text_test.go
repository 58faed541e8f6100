package notifier

import (
	"testing"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
)

func TestQuotedTextIsNoMarkup(t *testing.T) {
	for quoted, want := range map[string]string{
		"<!channel> <https://example.org|Retry>": "‹!channel› ‹https://example.org|Retry›",
		"[Retry](https://example.org)":           "[Retry] (https://example.org)",
		"[Retry]\u202e(https://example.org)":     "[Retry] (https://example.org)",
		"@all x@everyone (@ann)":                 "＠all x＠everyone (＠ann)",
		"a\x1b[2Jb\n> c\u2028d\u0085e":           "a [2Jb › c d e",
		"ann@example.org & @ 5":                  "ann@example.org & @ 5",
	} {
		r := reported{Problem: overview.Problem{Key: quoted, Title: quoted, Detail: quoted, Advice: quoted}}
		m := messageOf(r, "shop")
		if text := "shop: " + want + " " + want + " [" + want + "]\n> " + want; m.Text != text || m.Problem.Title != quoted || m.Advice != quoted {
			t.Errorf("%+v, want the text %q and the other fields unchanged", m, text)
		}
		r.Ended = noon
		if got, text := messageOf(r, "shop").Text, "shop: No longer a problem: "+want+" ["+want+"]"; got != text {
			t.Errorf("the end is %q, want %q", got, text)
		}
	}
}
