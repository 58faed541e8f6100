package jobdata

import (
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzTries(f *testing.F) {
	for _, s := range []string{"", "1 0 0 1\n@ 1 n failed \"x\"", "-1 -2 -3 -4", "999999999999999999999 1", "1 1 1 1\n\n\n", "2 2 0 2\n1 1 n stalled \"a\"\n\xff"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		parsed := ParseHistory(s)
		for _, n := range []int{parsed.Spent, parsed.Stalls, parsed.NoHandler, parsed.Errors} {
			if n < 0 {
				t.Fatalf("negative: %+v", parsed)
			}
		}
		for _, one := range parsed.Failures() {
			if !utf8.ValidString(one.Error) && len(one.Error) > 0 {
				t.Errorf("error %q", one.Error)
			}
		}
		again := ParseHistory(parsed.AfterFailure("n", ReasonFailed, s))
		if len(again.lines) > MaxErrors || again.lines[0] == "" || again.Errors != parsed.Errors+1 {
			t.Errorf("one more: %+v", again)
		}
		if got := again.Failures()[0].Error; got != clean(s) {
			t.Errorf("error %q came back as %q", clean(s), got)
		}
	})
}

// The third crash shows that the first two were the job's fault too.
func TestCrashesThatCountLaterHaveTheirOwnNumbers(t *testing.T) {
	t.Parallel()
	for stored, want := range map[string]string{"3 1 1": "3 2 1", "4 2 1 1": "4 3 2 1", "1 1 1": "1 1 1", "1 3 1 1": "1 3 2 1"} {
		text := "3 3 0 3"
		for number := range strings.FieldsSeq(stored) {
			text += "\n1 " + number + ` n stalled ""`
		}
		var got []string
		for _, f := range ParseHistory(text).Failures() {
			got = append(got, strconv.Itoa(f.Attempt))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s, newest first, is read as %v, want %s", stored, got, want)
		}
	}
}

func FuzzClean(f *testing.F) {
	f.Add("")
	f.Add(strings.Repeat("é", MaxErrorText))
	f.Add(strings.Repeat("\xff", MaxErrorText+1))
	f.Add("a" + strings.Repeat("\U0001F415", MaxErrorText/4))
	f.Fuzz(func(t *testing.T, s string) {
		got := clean(s)
		if !utf8.ValidString(got) || len(got) > MaxErrorText {
			t.Errorf("%d bytes, valid %v", len(got), utf8.ValidString(got))
		}
		if utf8.ValidString(s) && len(s) <= MaxErrorText && got != s {
			t.Errorf("changed %q to %q", s, got)
		}
		if clean(got) != got {
			t.Error("not stable")
		}
	})
}
