package check

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// told writes the call of somebody who cancels or removes a job.
func (w *world) told(verb, id, state string) {
	w.call(verb, id, history.OK, func(op *history.Op) { op.State, op.Sum = state, "" })
}

// cancel ends a job that waits, or marks an active one.
func (w *world) cancel(id string) {
	state := life.Cancelled
	if w.jobs[id].Place == life.Active {
		state = life.Active
	}
	w.told("cancel", id, state)
	w.cancelled(id)
}

func (w *world) cancelled(id string) {
	j := w.jobs[id]
	if j.Place == life.Active {
		w.step("q", "cancel", "op", history.Move{What: history.ToCancel, ID: id})
		return
	}
	w.totals["cancelled"]++
	w.step("q", "cancel", "op", history.Move{What: history.Cancel, ID: id, From: j.Place, To: life.Cancelled})
	j.Place = life.Cancelled
}

// remove takes a job away.
func (w *world) remove(id string) {
	w.told("remove", id, w.jobs[id].Place)
	w.removed(id)
}

func (w *world) removed(id string) {
	j := w.jobs[id]
	m := history.Move{What: history.Remove, ID: id, From: j.Place}
	if w.totals["removed"]++; j.chosen {
		m.To, m.Until = life.Completed, w.ms()+memory.Milliseconds()
	}
	w.step("q", "remove", "op", m)
	j.Job = life.Job{Place: m.To, Until: m.Until, Max: j.Max}
}

// obey ends a marked job.
func (w *world) obey(id string) {
	j := w.jobs[id]
	w.mark(id, "end", "cut").Cause = "cancelled"
	w.totals["cancelled"]++
	w.step("q", "exchange", j.Session, history.Move{What: history.Settle, ID: id, From: life.Active, To: life.Cancelled,
		Fence: j.Fence, Session: j.Session, Verb: "X", Spent: j.Spent})
	j.Place = life.Cancelled
}

func TestWhatAnOperatorEndedOrTookAwayIsNotLost(t *testing.T) {
	t.Parallel()
	for name, do := range map[string]func(w *world){
		"a waiting job is cancelled": func(w *world) {
			w.enqueue("x", 0)
			w.cancel("x")
		},
		"a running job is cancelled by its mark": func(w *world) {
			w.enqueue("x", 0)
			w.claim("x", "n1-a")
			w.cancel("x")
			w.obey("x")
		},
		"a waiting job is removed": func(w *world) {
			w.enqueue("x", 0)
			w.remove("x")
		},
		"a dead job is removed": func(w *world) {
			w.enqueue("x", 0)
			w.claim("x", "n1-a")
			w.finish("x", "D")
			w.remove("x")
		},
		"a running job is removed, and its handler ends late": func(w *world) {
			w.enqueue("x", 0)
			w.claim("x", "n1-a")
			fence := w.fence
			w.remove("x")
			w.pass(time.Second)
			w.late("x", "n1-a", fence, 1)
			w.step("q", "exchange", "n1-a", history.Move{What: history.Stale, ID: "x", Fence: fence, Session: "n1-a", Verb: "C"})
			w.totals["stale"]++
		},
		"a running job is removed, and runs anew before its handler ends": func(w *world) {
			first := w.enqueue("x", 0)
			w.claim("x", "n1-a")
			fence := w.fence
			w.remove("x")
			w.enqueue("x", 0)
			w.claim("x", "n2-b")
			late := w.late("x", "n1-a", fence, 1)
			late.Op, late.Sum = first.op, first.sum
			w.step("q", "exchange", "n1-a", history.Move{What: history.Stale, ID: "x", Fence: fence, Session: "n1-a", Verb: "C"})
			w.totals["stale"]++
			w.finish("x", "C")
		},
		"a job with a chosen id is removed, and its id is refused for a while": func(w *world) {
			w.chosen("x")
			w.remove("x")
			w.step("q", "enqueue", "c", history.Move{What: history.Exists, ID: "x"})
			w.call("enqueue", "x", history.Fail, func(op *history.Op) { op.Chosen, op.Error = true, exists })
		},
		"nobody knows whether a cancel and a removal came through, and they did": func(w *world) {
			w.enqueue("x", 0)
			w.enqueue("y", 0)
			w.call("cancel", "x", history.Unknown, nil)
			w.call("remove", "y", history.Unknown, nil)
			w.cancelled("x")
			w.removed("y")
		},
		"nobody knows whether a cancel and a removal came through, and they did not": func(w *world) {
			w.enqueue("x", 0)
			w.call("cancel", "x", history.Unknown, nil)
			w.call("remove", "x", history.Unknown, nil)
			w.claim("x", "n1-a")
			w.finish("x", "C")
		},
		"a job has ended before it is cancelled": func(w *world) {
			w.enqueue("x", 0)
			w.claim("x", "n1-a")
			w.finish("x", "C")
			w.pass(time.Second)
			w.call("cancel", "x", history.Fail, func(op *history.Op) { op.Error = noJob })
		},
		"all that waits is purged": func(w *world) {
			w.enqueue("x", 0)
			w.call("purge", "", history.OK, nil)
			w.removed("x")
		},
		"an operator revives all, and the job dies again": func(w *world) {
			w.enqueue("x", 0)
			w.claim("x", "n1-a")
			w.finish("x", "D")
			w.pass(time.Second)
			w.call("revive", "", "", nil) // killed in the middle
			w.revive("x")
			w.claim("x", "n1-a")
			w.finish("x", "D")
		},
		"a queue is paused and goes on": func(w *world) {
			w.enqueue("x", 0)
			w.call("pause", "", history.OK, nil)
			w.step("q", "pause", "op", history.Move{What: history.Pause})
			w.pass(time.Second)
			w.step("q", "pause", "op", history.Move{What: history.Resume}, history.Move{What: history.Limit, Max: 1})
			w.claim("x", "n1-a")
			w.finish("x", "C")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld()
			w.once("before", "n3-c")
			do(w)
			if v := Judge(w.history()); v.Verdict != Pass {
				t.Errorf("the verdict is %s: %q", v.Verdict, v.Why)
			}
		})
	}
}

func TestWhatAnOperatorWasToldMustBeTrue(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		rule string
		do   func(w *world)
	}{
		"a job is told to be cancelled, and completes": {linearizing, func(w *world) {
			w.enqueue("x", 0)
			w.told("cancel", "x", life.Cancelled)
			w.claim("x", "n1-a")
			w.finish("x", "C")
		}},
		"a job is told to be marked, and dies": {linearizing, func(w *world) {
			w.enqueue("x", 0)
			w.claim("x", "n1-a")
			w.told("cancel", "x", life.Active)
			w.pass(time.Second)
			w.finish("x", "D")
		}},
		"a marked job is tried again": {cancelling, func(w *world) {
			w.enqueue("x", 0)
			w.claim("x", "n1-a")
			w.cancel("x")
			w.finish("x", "C")
		}},
		"a job is told to be removed, and runs": {linearizing, func(w *world) {
			w.enqueue("x", 0)
			w.told("remove", "x", life.Waiting)
			w.claim("x", "n1-a")
			w.finish("x", "C")
		}},
		"a job is told to be unknown while it waits": {linearizing, func(w *world) {
			w.chosen("x")
			w.pass(time.Second)
			w.call("cancel", "x", history.Fail, func(op *history.Op) { op.Chosen, op.Error = true, "cancel in queue q: "+noJob })
			w.pass(time.Second)
			w.claim("x", "n1-a")
			w.finish("x", "C")
		}},
		"nobody cancelled it": {linearizing, func(w *world) {
			w.enqueue("x", 0)
			w.cancelled("x")
		}},
		"nobody removed it": {linearizing, func(w *world) {
			w.enqueue("x", 0)
			w.removed("x")
		}},
		"a purge was over long before": {linearizing, func(w *world) {
			w.enqueue("x", 0)
			w.call("purge", "", history.OK, nil)
			w.pass(time.Second)
			w.removed("x")
		}},
		"a queue is told to be paused, and the log does not know": {linearizing, func(w *world) {
			w.enqueue("x", 0)
			w.call("pause", "", history.OK, nil)
			w.claim("x", "n1-a")
			w.finish("x", "C")
		}},
		"a job is claimed while its queue is paused": {held, func(w *world) {
			w.enqueue("x", 0)
			w.call("pause", "", history.OK, nil)
			w.step("q", "pause", "op", history.Move{What: history.Pause})
			w.claim("x", "n1-a")
			w.finish("x", "C")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld()
			w.once("before", "n3-c")
			tt.do(w)
			v := Judge(w.history())
			for _, i := range v.Invariants {
				if i.Name == tt.rule && i.Verdict != Fail {
					t.Errorf("%s is %s: %q", i.Name, i.Verdict, v.Why)
				}
			}
		})
	}
}

func TestAQueueIsHeldBackFromItsPauseToItsEnd(t *testing.T) {
	t.Parallel()
	r := &replay{holds: map[string][]hold{"q": {
		{us: 10, what: history.Pause}, {us: 20, what: history.Limit, max: 2}, {us: 30, what: history.Resume}, {us: 40, what: history.Limit},
		{us: 60, what: history.Pause},
	}}}
	for _, tt := range []struct {
		from, to int64
		want     bool
	}{{0, 9, false}, {0, 10, true}, {15, 16, true}, {35, 36, true}, {41, 59, false}, {41, 60, true}, {70, 80, true}} {
		if got := r.held("q", tt.from, tt.to); got != tt.want {
			t.Errorf("from %d to %d: %v", tt.from, tt.to, got)
		}
	}
	if r.held("other", 0, never) {
		t.Error("a queue that nobody held back")
	}
}
