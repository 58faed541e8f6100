package check

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

// takeAhead lets n1 claim the job x, which starts when one of so many other handlers has ended.
func (w *world) takeAhead(attempts, others int) {
	w.h.Run.Settings.RoundTrip = time.Millisecond
	w.enqueue("x", 0)
	w.last().Moves[0].Max = attempts
	w.grant("x", "n1-a")
	w.pass(5 * time.Millisecond)
	for i := range others {
		w.enqueue(strconv.Itoa(i), 0)
		w.claim(strconv.Itoa(i), "n1-a")
	}
	w.pass(5 * time.Millisecond)
	for i := range others {
		w.finish(strconv.Itoa(i), "C")
	}
	w.start("x")
	w.finish("x", "C")
}

func TestJobsThatANodeTakesAheadAreJudged(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		attempts, freeSlots int
		want                string // in the reasons; "": PASS
	}{
		"a job waits for a slot":                {3, 0, ""},
		"a job with one attempt does":           {1, 0, "only one attempt left"},
		"a job that starts late but had a slot": {1, 1, "are needed to prove anything"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld()
			w.takeAhead(tt.attempts, w.h.Run.Settings.Workers-tt.freeSlots)
			h := w.history()
			h.Run.Needs = map[string]int{takenAhead: 1}
			v := Judge(h)
			if why := strings.Join(v.Why, "\n"); !strings.Contains(why, tt.want) || (v.Verdict == Pass) != (tt.want == "") {
				t.Errorf("%s: %s; want %q", v.Verdict, why, tt.want)
			}
		})
	}
}

func TestTheJobsThatAKillRepeatsAreCounted(t *testing.T) {
	t.Parallel()
	w := newWorld()
	ids := []string{"x", "y"}
	for _, id := range ids {
		w.enqueue(id, 0)
		w.claim(id, "n1-a")
	}
	w.die("n1-a")
	for _, id := range ids {
		w.claim(id, "n2-b")
		w.finish(id, "C")
	}
	if m := Judge(w.history()).Measures; m["repeats_per_kill"] != 2 || m["repeats_per_kill_max"] != 2 {
		t.Errorf("measures %v, want 2 repeats", m)
	}
}
