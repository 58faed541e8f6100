package cli

import (
	"strings"
	"testing"
	"time"
)

func TestRoughDuration(t *testing.T) {
	t.Parallel()
	for d, want := range map[time.Duration]string{
		-time.Second:             "1 s", // another machine's clock is ahead
		500 * time.Millisecond:   "1 s",
		59900 * time.Millisecond: "59 s",
		time.Minute:              "1 min",
		100 * time.Second:        "2 min",
		2 * time.Hour:            "2 h",
		50 * time.Hour:           "2 days",
	} {
		if got := RoughDuration(d); got != want {
			t.Errorf("%v: got %q, want %q", d, got, want)
		}
	}
}

func TestClipCutsBetweenCharacters(t *testing.T) {
	t.Parallel()
	x := func(n int) string { return strings.Repeat("x", n) }
	for text, want := range map[string]string{
		x(120):                      x(120),
		x(121):                      x(120) + "...",
		x(118) + "äx":               x(118) + "ä...",
		x(119) + "ä":                x(119) + "...",
		x(117) + "🐑":                x(117) + "...",
		strings.Repeat("\x80", 200): strings.Repeat("\x80", 117) + "...", // not UTF-8
	} {
		if got := Clip(text); got != want {
			t.Errorf("Clip(%q) = %q, want %q", text, got, want)
		}
	}
}
