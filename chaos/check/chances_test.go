package check

import (
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

func TestAChanceCountsWithAndWithoutItsProtection(t *testing.T) {
	t.Parallel()
	flow := func(events string) func(*world) { return func(w *world) { w.playFlow(completed, events) } }
	// runAgain gives job x to a second node, and returns the refusal of the first node's result.
	runAgain := func(w *world) history.Move {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		late := history.Move{What: history.Stale, ID: "x", Fence: w.jobs["x"].Fence, Session: "n1-a", Verb: "C"}
		w.die("n1-a")
		w.claim("x", "n2-b")
		return late
	}
	for name, tt := range map[string]struct {
		chance string
		want   int
		play   func(*world)
	}{
		"a cancel reserves the id of a missing job": {evidence.CancelOfMissingJob, 1, flow("cancel reserved:a missing:a")},
		"a cancel reserves nothing":                 {evidence.CancelOfMissingJob, 1, flow("cancel missing:a")},
		"a cancel finds its job":                    {evidence.CancelOfMissingJob, 0, flow("start:a cancel D:a")},
		"a removal skips the next step":             {evidence.RemovalBeforeStep, 1, flow("start:a removed:a")},
		"a step runs after a removal":               {evidence.RemovalBeforeStep, 1, flow("start:a removed:a run:b")},
		"a failure is no removal":                   {evidence.RemovalBeforeStep, 0, flow("start:a D:a")},
		"a job completes while looks lose their reply": {evidence.EndDuringLostLooks, 1, func(w *world) {
			hit := w.strike("drop-reply", "", "n1-a", 3*time.Second) // it is over before the second job completes
			w.h.Run.Plan = append(w.h.Run.Plan, history.Fault{N: hit.N, Kind: hit.Kind, Script: "flowlook"})
			w.playFlow(completed, "run:a run:b")
		}},
		"a late result is refused": {evidence.LateResult, 1, func(w *world) {
			w.step("q", "exchange", "n1-a", runAgain(w))
		}},
		"a late result is accepted": {evidence.LateResult, 1, func(w *world) {
			late := runAgain(w)
			w.settle("x", "C")
			w.last().Moves[0].Shown = late.Fence
		}},
		"a late result comes after the end": {evidence.LateResult, 0, func(w *world) {
			late := runAgain(w)
			w.finish("x", "C")
			w.step("q", "exchange", "n1-a", late)
		}},
		"a cancelled job of a dead node returns": {evidence.CancelOnDeadNode, 1, func(w *world) {
			w.enqueue("x", 0)
			w.claim("x", "n1-a")
			w.step("q", "cancel", "c", history.Move{What: history.ToCancel, ID: "x"})
			w.die("n1-a")
		}},
		"a job of a dead node was not cancelled": {evidence.CancelOnDeadNode, 0, func(w *world) { runAgain(w) }},
	} {
		w := newWorld()
		tt.play(w)
		if w.h.Final == nil {
			w.history()
		}
		if have := Judge(w.h).Coverage[slices.Index(Coverages, tt.chance)].Have; have != tt.want {
			t.Errorf("%s: %s counts %d, want %d", name, tt.chance, have, tt.want)
		}
	}
}
