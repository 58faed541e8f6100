package check

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// holdAhead leases a job to worker w1, which has no slot for it.
func (w *world) holdAhead(id string) {
	w.h.Run.Settings.PullAhead = 1
	w.grant(id, "n1-a")
	w.mark(id, history.HeldAhead, "").Worker = "w1"
	w.pass(time.Millisecond)
}

// giveBack lets w1 release a job, and the log get this verb for it.
func (w *world) giveBack(id, verb string) {
	w.mark(id, history.GivenBack, "").Worker = "w1"
	w.settle(id, verb)
	w.last().Who, w.last().Turn = "", 0
	m := w.mark(id, history.Answer, "released")
	m.Worker, m.Via, m.Status = "w1", "n1", "ok"
}

// signalWorker sends a signal to the process of w1 that holdAhead names.
func (w *world) signalWorker(kind, signal string) {
	hit := w.strike(kind, signal, "", time.Second)
	hit.Aim, hit.Target, hit.PID = "worker", "w1", pidOf("n1-a")
}

// expire lets the lease of a job run out.
func (w *world) expire(id string) {
	w.pass(3 * time.Second)
	m := w.stall(id, false)
	m.What, m.Verb = history.Settle, "T"
	w.step("q", "exchange", "n1-a", m)
}

func TestJobsHeldAheadAreJudged(t *testing.T) {
	t.Parallel()
	returned := func(w *world) { w.holdAhead("x"); w.giveBack("x", "L") }
	killed := func(w *world) { w.holdAhead("x"); w.signalWorker("kill", "KILL"); w.expire("x") }
	limit := func(w *world, n int) { w.step("q", "pause", "c", history.Move{What: history.Limit, Max: n}) }
	for name, tt := range map[string]struct {
		do    func(*world)
		needs string // a coverage
		want  string // in the reasons; "": PASS
	}{
		"a job is given back":        {returned, givenBack, ""},
		"no job comes ahead":         {func(*world) {}, heldAhead, "are needed to prove anything"},
		"it spends an attempt":       {func(w *world) { w.holdAhead("x"); w.giveBack("x", "R"); w.play("1s"); w.promote("x") }, heldAhead, "has verb R"},
		"it also runs":               {func(w *world) { w.holdAhead("x"); w.start("x"); w.giveBack("x", "L") }, heldAhead, "and also ran it"},
		"it has one attempt":         {func(w *world) { w.last().Moves[0].Max = 1; returned(w) }, heldAhead, "only one attempt left"},
		"it has a group":             {func(w *world) { w.h.Ops[0].Group = "g"; returned(w) }, heldAhead, "has a group"},
		"its queue has a limit":      {func(w *world) { limit(w, 5); returned(w) }, heldAhead, "a limit or a rate"},
		"its queue has a rate":       {func(w *world) { w.play("queue:10/1000/1,0,-"); returned(w) }, heldAhead, "a limit or a rate"},
		"the limit was removed":      {func(w *world) { limit(w, 5); limit(w, 0); returned(w) }, heldAhead, ""},
		"a limit comes after it":     {func(w *world) { w.holdAhead("x"); limit(w, 5); w.play("1ms"); w.giveBack("x", "L") }, limitsAhead, ""},
		"its worker is killed":       {killed, killsAhead, ""},
		"it comes ahead once more":   {func(w *world) { killed(w); returned(w) }, heldAhead, "had seen a crash"},
		"the kill comes too late":    {func(w *world) { returned(w); w.play("1ms"); w.signalWorker("kill", "KILL") }, killsAhead, "are needed to prove anything"},
		"a stopping worker keeps it": {func(w *world) { w.holdAhead("x"); w.signalWorker("term", "TERM"); w.expire("x") }, stopsAhead, "no fault had killed or stopped"},
	} {
		w := newWorld()
		w.enqueue("x", 0)
		tt.do(w)
		w.pass(time.Second)
		w.claim("x", "n2-b")
		w.finish("x", "C")
		h := w.history()
		h.Run.Needs = map[string]int{tt.needs: 1}
		v := Judge(h)
		if (v.Verdict == Pass) != (tt.want == "") || !strings.Contains(strings.Join(v.Why, "\n"), tt.want) {
			t.Errorf("%s: the verdict is %s: %q, want %q", name, v.Verdict, v.Why, tt.want)
		}
	}
}
