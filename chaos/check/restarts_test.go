package check

import (
	"testing"
	"time"
)

func TestRecoveryCountsFromTheLastSweeper(t *testing.T) {
	t.Parallel()
	replaced := func(by string, wait time.Duration) func(*world) {
		return func(w *world) {
			w.pass(2 * time.Second)
			w.strike("kill", "KILL", "n1-a", 0)
			w.pass(time.Second)
			w.join(by)
			w.raise(by)
			w.pass(wait)
		}
	}
	for name, tt := range map[string]struct {
		meanwhile func(*world)
		seconds   int
	}{
		"an old sweeper gets no lease":          {func(w *world) { w.pass(16 * time.Second) }, 16},
		"a kill of the sweeper starts it again": {replaced("n3-c", time.Second), 2},
		"an old successor gets no lease":        {replaced("n3-c", 15*time.Second), 16},
		"a new sweeper gets one lease":          {replaced("n1-b", 16*time.Second), 1},
		"and no more than that":                 {replaced("n1-b", 25*time.Second), 10},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld()
			w.pass(time.Minute)
			w.enqueue("x", 0)
			w.claim("x", "n2-b")
			w.strike("kill", "KILL", "n2-b", 0)
			tt.meanwhile(w)
			w.condemn("n2-b")
			w.reclaim("n2-b")
			w.pass(100 * time.Millisecond)
			w.claim("x", "n3-c")
			w.finish("x", "C")
			if got := Judge(w.history()).Measures[RecoveryMax]; int(got/1000) != tt.seconds {
				t.Errorf("the recovery took %v ms, want %d s", got, tt.seconds)
			}
		})
	}
}

func TestWithoutFreeSlotsRecoveryEndsInTheQueue(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.h.Run.Settings.Workers = 1
	for id, session := range map[string]string{"x": "n2-b", "y": "n1-a", "z": "n3-c"} {
		w.enqueue(id, 0)
		w.claim(id, session)
	}
	w.die("n2-b")
	w.pass(10 * time.Second)
	w.finish("y", "C")
	w.finish("z", "C")
	w.claim("x", "n3-c")
	w.finish("x", "C")
	if v := Judge(w.history()); v.Kills[0].Free || int(v.Measures[RecoveryMax]/1000) != 2 {
		t.Errorf("the recovery took %v ms, want 2.2 s: %+v", v.Measures[RecoveryMax], v.Kills)
	}
}

func TestNodesMustRestartOnAFullRedis(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		joins, sweeps bool
		want          int // violations
	}{
		"it joins and sweeps":   {true, true, 0},
		"no sweeper is elected": {true, false, 1},
		"it does not join":      {false, false, 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld()
			w.strike("redis-full", "", "", 15*time.Second)
			w.pass(time.Second)
			w.strike("term", "TERM", "n1-a", time.Second)
			w.bye("n1-a")
			if w.pass(2 * time.Second); tt.joins {
				w.join("n1-b")
			}
			if tt.sweeps {
				w.raise("n1-b")
			}
			w.pass(20 * time.Second)
			for _, rule := range Judge(w.history()).Invariants {
				if rule.Name == full && rule.Count != tt.want {
					t.Errorf("%d violations, want %d: %q", rule.Count, tt.want, rule.Details)
				}
			}
		})
	}
}
