package check

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// keyed enqueues a job that takes the key "k".
func (w *world) keyed(id, policy string) {
	w.enqueue(id, 0)
	op := &w.h.Ops[len(w.h.Ops)-2]
	op.Unique, op.OnDuplicate = "k", policy
	w.last().Moves = append(w.last().Moves, history.Move{What: history.TakeKey, ID: id, Key: "hash"})
}

// beside enqueues a job while the owner of its key runs.
func (w *world) beside(policy string) {
	w.keyed("x", policy)
	w.claim("x", "n1-a")
	w.keyed("y", policy)
	w.finish("x", "C")
	w.complete("y")
}

// replace replaces a waiting job. Its handler gets the new payload if arrives is set.
func (w *world) replace(id string, arrives bool) {
	op := w.call("enqueue", id, history.OK, func(op *history.Op) { op.Unique, op.State = "k", history.Replaced })
	w.step("q", "enqueue", "c", history.Move{What: history.Rewrite, ID: id, From: life.Waiting, To: life.Waiting, Max: 2})
	if arrives {
		w.jobs[id].op, w.jobs[id].sum = fmt.Sprintf("c/%d", op.N), op.Sum
	}
	w.pass(time.Second)
}

// refuse tells a producer that a job has its key.
func (w *world) refuse(id string) {
	w.call("enqueue", id, history.Fail, func(op *history.Op) { op.Unique, op.Error = "k", history.Duplicate })
}

func (w *world) complete(id string) {
	w.claim(id, "n1-a")
	w.finish(id, "C")
}

// schedule sets a schedule with the ticks 0 to 2, and fires these, each 7 ms late.
func (w *world) schedule(ticks ...int64) {
	op := w.call("schedule", "", history.OK, func(op *history.Op) { op.Schedule = "s" })
	first := w.ms()/1000*1000 + 1000
	w.h.Run.FirstTick, w.h.Run.LastTick = first, first+2000
	for _, n := range ticks {
		id, due := fmt.Sprint("tick", n), first+n*1000
		w.t = (due+7)*1000 - clockOffset
		w.jobs[id] = &work{op: fmt.Sprintf("c/%d", op.N), sum: op.Sum}
		w.totals["enqueued"]++
		w.step("q", "fire", "", history.Move{What: history.Store, ID: id, To: life.Waiting, Max: 2},
			history.Move{What: history.Fire, ID: id, Key: "s", Due: due})
		w.complete(id)
	}
}

func TestUniqueJobsAndSchedulesPass(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.beside("replace")
	w.keyed("z", "replace")
	w.refuse("z")
	w.step("q", "enqueue", "c", history.Move{What: history.Duplicate, ID: "z", Key: "hash"})
	w.replace("z", true)
	w.complete("z")
	w.schedule(0, 1, 2)
	v := Judge(w.history())
	if v.Verdict != Pass {
		t.Errorf("the verdict is %s: %q", v.Verdict, v.Why)
	}
	if late := v.Measures[TickLateP99]; int(late) != 7 {
		t.Errorf("ticks were %v ms late, want 7", late)
	}
}
