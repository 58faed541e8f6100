package check

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// startOnlyAttempt starts the job x, which has one attempt, on n2.
func (w *world) startOnlyAttempt() {
	w.enqueue("x", 0).Max = 1
	w.last().Moves[0].Max = 1
	w.claim("x", "n2-b")
}

// handBack stops n2, which hands x back.
func (w *world) handBack() {
	w.strike("term", "TERM", "n2-b", time.Second)
	w.finish("x", "L")
}

// interrupt stops n2, which makes x dead.
func (w *world) interrupt() {
	w.strike("term", "TERM", "n2-b", time.Second)
	m := w.stall("x", false)
	m.What, m.Verb = history.Settle, "K"
	w.step("q", "exchange", "n2-b", m)
}

func TestAJobWithOneAttemptStartsOnce(t *testing.T) {
	t.Parallel()
	retry := func(w *world) {
		w.call("revive", "x", history.OK, nil)
		w.revive("x")
	}
	for name, tt := range map[string]struct {
		between func(w *world) // the two starts
		want    string
	}{
		"a stop hands it back": {(*world).handBack, Fail},
		"a kill returns it": {func(w *world) {
			w.jobs["x"].Max = 2
			w.die("n2-b")
		}, Fail},
		"Redis restarts with all its writes": {func(w *world) {
			w.strike("redis-kill", "", "", time.Second)
			w.finish("x", "L")
		}, Fail},
		"Redis loses a result that the log never showed": {func(w *world) {
			w.mark("x", "end", "ok")
			w.strike("rollback", "", "", time.Second)
			w.settle("x", "L")
		}, Pass},
		"it snoozes": {func(w *world) {
			w.finish("x", "S")
			w.pass(time.Second)
			w.promote("x")
		}, Pass},
		"it snoozes during a stop": {func(w *world) {
			w.mark("x", "end", "snooze")
			w.settle("x", "L")
		}, Pass},
		"its worker releases it": {func(w *world) {
			w.finish("x", "L")
			w.last().Who, w.last().Turn = "", 0
		}, Pass},
		"an operator retries it after a kill": {func(w *world) {
			w.die("n2-b")
			retry(w)
		}, Pass},
		"an operator retries it after a stop": {func(w *world) {
			w.mark("x", "end", "cut").Cause = "shutdown"
			w.interrupt()
			retry(w)
		}, Pass},
		"an operator retries it while its handler runs on": {func(w *world) {
			fence := w.jobs["x"].Fence
			w.interrupt()
			retry(w)
			w.late("x", "n2-b", fence, 1).T += time.Second.Microseconds()
		}, Pass},
	} {
		w := newWorld()
		w.startOnlyAttempt()
		tt.between(w)
		w.complete("x")
		if v := Judge(w.history()); v.Verdict != tt.want || ruled(t, v, once).Verdict != tt.want {
			t.Errorf("%s: the verdict is %s: %q, want %s by rule once", name, v.Verdict, v.Why, tt.want)
		}
	}
}
