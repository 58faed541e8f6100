package check

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// look records a look for every 10 s of the run so far. Those between two seconds have a problem.
func (w *world) look(p evidence.Problem, from, to int64) {
	for t := int64(0); t < w.t; t += 10 * second {
		look := evidence.Look{T: t, End: t + 1000}
		if t >= from*second && t <= to*second {
			look.Problems = []evidence.Problem{p}
		}
		w.h.Looks = append(w.h.Looks, look)
	}
}

// standStill lets a job wait for five minutes.
func (w *world) standStill() {
	w.once("before", "n1-a")
	w.enqueue("x", 0)
	w.pass(5 * time.Minute)
	w.claim("x", "n1-a")
	w.start("x")
	w.finish("x", "C")
}

// failOnly lets so many jobs fail, and one complete five minutes later.
func (w *world) failOnly(jobs int) {
	for i := range jobs {
		id := fmt.Sprint("bad", i)
		w.enqueue(id, 0)
		w.claim(id, "n1-a")
		w.start(id)
		w.finish(id, "R")
	}
	w.pass(5 * time.Minute)
	w.once("good", "n1-a")
}

func TestEachLongTroubleMustBeToldUntilItEnds(t *testing.T) {
	t.Parallel()
	stalled, dead := evidence.Problem{Rule: "stalled", Queue: "q"}, evidence.Problem{Rule: "dead", Queue: "q"}
	failing := evidence.Problem{Rule: "failing", Title: "Every attempt of kind chaos.work in q fails."}
	paused := func(w *world) {
		w.step("q", "pause", "c", history.Move{What: history.Pause})
		w.standStill()
	}
	refusing := func(w *world) {
		w.strike("redis-disk", "", "", 2*time.Minute)
		w.pass(3 * time.Minute)
	}
	for name, tt := range map[string]struct {
		play     func(*world)
		problem  evidence.Problem
		from, to int64  // the seconds in which the looks have the problem
		want     string // in the violation; "" if there is none
	}{
		"a standstill is told in time":      {(*world).standStill, stalled, 185, 300, ""},
		"it is told too late":               {(*world).standStill, stalled, 200, 300, "queue q has stood still"},
		"its problem ends too soon":         {(*world).standStill, stalled, 100, 250, "at second 260 no problem"},
		"dead jobs do not tell of it":       {(*world).standStill, dead, 0, 300, "queue q has stood still"},
		"a pause needs no problem":          {paused, dead, 0, 0, ""},
		"a failing kind is told":            {func(w *world) { w.failOnly(10) }, failing, 125, 300, ""},
		"a failing kind is not told":        {func(w *world) { w.failOnly(10) }, stalled, 0, 300, "each attempt"},
		"nine errors need no problem":       {func(w *world) { w.failOnly(9) }, dead, 0, 0, ""},
		"a Redis that refuses jobs is told": {refusing, evidence.Problem{Rule: "writes"}, 65, 120, ""},
		"it is not told":                    {refusing, stalled, 0, 300, "Redis has refused jobs"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld()
			tt.play(w)
			w.look(tt.problem, tt.from, tt.to)
			got := strings.Join(ruled(t, Judge(w.history()), toldRule).Details, "\n")
			if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
				t.Errorf("the violations are %q, want %q", got, tt.want)
			}
		})
	}
}

func TestACalmRunMayHaveNoProblem(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		fault, rule, want string
	}{
		"a false problem":                    {"", "behind", Fail},
		"the same in a rolling restart":      {"rolling", "unserved", Fail},
		"a kill may cause one":               {"kill", "unserved", Pass},
		"the load lets jobs die on purpose":  {"", "dead", Pass},
		"the user's own Redis may be unsafe": {"", "persistence", Pass},
	} {
		w := newWorld()
		if tt.fault != "" {
			w.h.Run.Plan = []history.Fault{{N: 1, Kind: tt.fault}}
		}
		w.once("x", "n1-a")
		w.h.Run.Settings.Queues = []string{"orders"}
		w.look(evidence.Problem{Key: tt.rule, Rule: tt.rule, Queue: "orders"}, 0, 10)
		if got := ruled(t, Judge(w.history()), quietRule); got.Verdict != tt.want {
			t.Errorf("%s: %+v, want %s", name, got, tt.want)
		}
	}
}
