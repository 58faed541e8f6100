package cli

import (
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
