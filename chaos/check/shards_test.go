package check

import (
	"testing"
	"time"
)

func TestAQueueIsJudgedByTheClockOfItsMaster(t *testing.T) {
	t.Parallel()
	const ahead = -600_000
	w := newWorld()
	w.enqueue("x", time.Second)
	w.pass(time.Second)
	w.promote("x")
	w.claim("x", "n1-a")
	w.die("n1-a")
	w.claim("x", "n2-b")
	w.finish("x", "C")
	h := w.history()
	want := Judge(h).Measures
	for i, s := range h.Steps {
		if s.Queue == "q" {
			h.Steps[i].US += ahead * 1000
			if s.Moves[0].Due != 0 {
				s.Moves[0].Due += ahead
			}
		}
	}
	if v := Judge(h); v.Verdict != Fail {
		t.Errorf("with one clock the verdict is %s", v.Verdict)
	}
	h.Run.ClocksAhead = map[string]int64{"q": ahead}
	if v := Judge(h); v.Verdict != Pass || v.Measures[LateMax] != want[LateMax] || v.Measures[RecoveryMax] != want[RecoveryMax] {
		t.Errorf("%s %q with measures %v, want %v", v.Verdict, v.Why, v.Measures, want)
	}
}

func TestHarmToOtherShardsIsMeasured(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.h.Run.Settings.Duration = time.Minute
	w.enqueue("x", 0)
	w.strike("shard-pause", "", "", 30*time.Second).Spared = []string{"q"}
	w.pass(10 * time.Second)
	w.claim("x", "n1-a")
	w.mark("x", "end", "cut").Cause = "session lost"
	w.condemn("n2-b")
	if m := Judge(w.history()).Measures; m[OthersCancelled] != 1 || int(m[OthersPause]) != 20_000 || m[Unexplained] != 1 {
		t.Errorf("measures %v", m)
	}
}
