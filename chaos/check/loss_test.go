package check

import (
	"slices"
	"testing"
	"time"
)

func TestLossesMustBeAnnouncedAndNothingElse(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fault    string
		required bool
		problems int
		want     string
	}{
		"a restart without a problem":     {"redis-kill", false, 0, Pass},
		"a restart with a problem":        {"redis-kill", false, 1, Fail},
		"a loss with its problem":         {"rollback", true, 1, Pass},
		"a loss without a problem":        {"rollback", true, 0, Fail},
		"a loss with two problems":        {"rollback", true, 2, Fail},
		"a short loss may pass unnoticed": {"failover", false, 0, Pass},
	} {
		w := newWorld()
		w.strike(c.fault, "", "", time.Second)
		h := w.history()
		h.Run.Durable, h.Run.Loss.Announced, h.Final.Losses = "appendfsync always", c.required, make([]string, c.problems)
		all := Judge(h).Invariants
		if got := all[slices.IndexFunc(all, func(i Invariant) bool { return i.Name == announced })]; got.Verdict != c.want {
			t.Errorf("%s: %+v, want %s", name, got, c.want)
		}
	}
}
