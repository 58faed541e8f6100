package check

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// ruled returns the verdict on one rule.
func ruled(t *testing.T, v *Verdict, rule string) Invariant {
	t.Helper()
	i := slices.IndexFunc(v.Invariants, func(i Invariant) bool { return i.Name == rule })
	if i < 0 {
		t.Fatalf("there is no rule %q", rule)
	}
	return v.Invariants[i]
}

// once runs a job through.
func (w *world) once(id, session string) {
	w.enqueue(id, 0)
	w.claim(id, session)
	w.pass(50 * time.Millisecond)
	w.finish(id, "C")
}

// broken are histories that break one rule, by a sentence that says how.
var broken = map[string]struct {
	rule string
	do   func(w *world)
}{
	"a failing node keeps claiming": {breaker, func(w *world) {
		w.strike("fail-handlers", "", "n2-b", 5*time.Second)
		for i := range 30 {
			id := fmt.Sprint("x", i)
			w.enqueue(id, 0)
			w.claim(id, "n2-b")
			w.finish(id, "R")
		}
	}},
	"a job with one attempt starts again after a stop": {once, func(w *world) {
		w.startOnlyAttempt()
		w.handBack()
		w.complete("x")
	}},
	"a job that must be refused is stored beside a running one": {unique, func(w *world) { w.beside(history.Refuse) }},
	"a job is stored without its key": {unique, func(w *world) {
		w.keyed("x", history.Refuse)
		w.last().Moves = w.last().Moves[:1]
	}},
	"a refusal that is not in the log": {unique, func(w *world) { w.refuse("x") }},
	"a replaced job runs with its old payload": {unique, func(w *world) {
		w.keyed("x", "replace")
		w.replace("x", false)
		w.complete("x")
	}},
	"a key is left at the end": {unique, func(w *world) {
		w.history().Final.Queues["other"] = history.QueueFinal{Keys: map[string]string{"hash": "x"}}
	}},
	"the first tick is missed":       {ticks, func(w *world) { w.schedule(1, 2) }},
	"a tick in the middle is missed": {ticks, func(w *world) { w.schedule(0, 2) }},
	"the last tick is missed":        {ticks, func(w *world) { w.schedule(0, 1) }},
	"the job of a tick never runs": {ticks, func(w *world) {
		w.schedule(0, 1, 2)
		w.h.Marks = nil
	}},
	"a schedule makes a job without a tick": {ticks, func(w *world) {
		w.schedule(0, 1, 2, 3)
		fire := &w.h.Steps[len(w.h.Steps)-3]
		fire.Moves = fire.Moves[:1]
	}},
	"a job runs that a full queue has refused": {capacity, func(w *world) {
		w.enqueue("x", 0)
		end := &w.h.Ops[len(w.h.Ops)-1]
		end.Phase, end.Error = history.Fail, history.Full
		w.complete("x")
	}},
	"an accepted job that was never stored": {Lost, func(w *world) { w.call("enqueue", "x", history.OK, nil) }},
	"an accepted job that nobody runs, where nothing waits": {Lost, func(w *world) {
		w.enqueue("x", 0)
		delete(w.jobs, "x")
	}},
	"a job that Redis lost outside of its window": {Lost, func(w *world) {
		w.h.Run.Durable, w.h.Run.Loss.Window = "failover", time.Second
		w.call("enqueue", "x", history.OK, nil)
		w.pass(3 * time.Second)
		w.strike("failover", "", "", time.Second)
	}},
	"a loss of data that nobody announces": {announced, func(w *world) {
		w.h.Run.Loss.Announced = true
		w.strike("rollback", "", "", time.Second)
	}},
	"a job without a call": {Phantom, func(w *world) {
		w.enqueue("x", 0)
		w.h.Ops = w.h.Ops[:0]
	}},
	"one call that made two jobs": {Phantom, func(w *world) {
		w.once("x", "n1-a")
		op := w.jobs["x"].op
		w.accept("y", 0, "").op = op
		w.claim("y", "n1-a")
		w.finish("y", "C")
	}},
	"a job of a call that failed": {Phantom, func(w *world) {
		w.accept("x", 0, history.Fail)
		w.claim("x", "n1-a")
		w.finish("x", "C")
	}},
	"a run that nobody had claimed": {Phantom, func(w *world) {
		w.once("x", "n1-a")
		w.jobs["x"].Fence = 7
		w.start("x")
		w.mark("x", "end", "ok")
	}},
	"an id in two places": {Place, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.finish("x", "D")
		defer func() { w.h.Final.Queues["q"].Places["waiting"] = []string{"x"} }()
		w.history()
	}},
	"an id without a body": {Place, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.finish("x", "D")
		w.history()
		delete(w.h.Final.Queues["q"].Bodies, "x")
	}},
	"a body without a place": {Place, func(w *world) {
		w.history()
		w.h.Final.Queues["q"].Bodies["x"] = "1 chaos.work 2 5 0"
	}},
	"a dead job that is gone": {Place, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.finish("x", "D")
		w.history()
		w.h.Final.Queues["q"].Places["dead"] = nil
		delete(w.h.Final.Queues["q"].Bodies, "x")
	}},
	"a repair though Redis lost nothing": {Place, func(w *world) {
		w.once("x", "n1-a")
		w.step("q", "repair", "", history.Move{What: history.Stray, ID: "x", To: life.Waiting})
		w.jobs["x"].Place = life.Waiting
		w.totals["strays"]++
	}},
	"a claim of a job that another attempt has": {Settlement, func(w *world) {
		w.enqueue("x", 0)
		w.grant("x", "n1-a")
		w.grant("x", "n2-b")
		w.start("x")
		w.finish("x", "C")
	}},
	"a settlement by somebody else": {Settlement, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.finish("x", "C")
		w.last().Who, w.last().Turn = "n2-b", 100
	}},
	"a settlement by an older fence": {Settlement, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.finish("x", "C")
		w.last().Moves[0].Shown = 3
	}},
	"the current attempt is refused": {Settlement, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.step("q", "exchange", "n1-a", history.Move{What: history.Stale, ID: "x", Fence: w.jobs["x"].Fence, Session: "n1-a", Verb: "C"})
		w.totals["stale"]++
		w.finish("x", "C")
	}},
	"a failure that is not counted": {attempts, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.finish("x", "R")
		w.last().Moves[0].Spent = 0
		w.jobs["x"].Spent = 0
		w.pass(time.Second)
		w.promote("x")
		w.claim("x", "n1-a")
		w.finish("x", "C")
	}},
	"a job that is tried without end": {attempts, func(w *world) {
		w.enqueue("x", 0)
		for range 3 {
			w.claim("x", "n1-a")
			w.finish("x", "R")
			w.pass(time.Second)
			w.promote("x")
		}
		w.claim("x", "n1-a")
		w.finish("x", "D")
	}},
	"a completed job that is settled again": {finalState, func(w *world) {
		w.once("x", "n1-a")
		w.settle("x", "C")
	}},
	"a job that is stored again after its end": {finalState, func(w *world) {
		w.once("x", "n1-a")
		w.once("x", "n1-a")
	}},
	"a promotion before the due time": {early, func(w *world) {
		w.enqueue("x", time.Second)
		w.promote("x")
		w.claim("x", "n1-a")
		w.finish("x", "C")
	}},
	"more handlers than workers": {slots, func(w *world) {
		for _, id := range []string{"1", "2", "3", "4", "5"} {
			w.enqueue(id, 0)
			w.claim(id, "n1-a")
		}
		for _, id := range []string{"1", "2", "3", "4", "5"} {
			w.finish(id, "C")
		}
	}},
	"an older epoch": {Epoch, func(w *world) {
		old := w.epoch
		w.raise("n2-b")
		w.step("q", "trim", "")
		w.epoch = old
		w.step("q", "trim", "")
	}},
	"an epoch that nobody raised": {Epoch, func(w *world) {
		w.epoch += 5
		w.step("q", "trim", "")
	}},
	"a turn that comes again": {turns, func(w *world) {
		w.once("x", "n1-a")
		w.last().Turn--
	}},
	"a claim after the mark": {gone, func(w *world) {
		w.die("n1-a")
		w.once("x", "n1-a")
	}},
	"a reclaim without the mark": {gone, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.gone["n1-a"] = true
		w.die("n1-a")
		w.claim("x", "n2-b")
		w.finish("x", "C")
	}},
	"a live session that is condemned": {declaredDead, func(w *world) { w.condemn("n1-a") }},
	"a session that is condemned while Redis is paused": {declaredDead, func(w *world) {
		w.strike("redis-pause", "", "", 10*time.Second)
		w.pass(10 * time.Second)
		w.condemn("n1-a")
		w.pass(time.Second)
		w.reclaim("n1-a")
	}},
	"a session that is condemned long after a short stop": {declaredDead, func(w *world) {
		w.strike("stop", "STOP", "n1-a", time.Second)
		w.pass(20 * time.Second)
		w.condemn("n1-a")
	}},
	"a session that is marked gone while it lives": {declaredDead, func(w *world) { w.reclaim("n1-a") }},
	"a graceful stop that costs an attempt": {graceful, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.strike("term", "TERM", "n1-a", time.Second)
		w.pass(time.Second)
		w.bye("n1-a")
		w.reclaim("n1-a")
		w.claim("x", "n2-b")
		w.finish("x", "C")
	}},
	"a hand-back that costs an attempt": {graceful, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.jobs["x"].Spent++
		w.finish("x", "L")
		w.claim("x", "n1-a")
		w.finish("x", "C")
	}},
	"a handler cut by a stop whose attempt counts as failed": {graceful, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.mark("x", "end", "cut").Cause = "shutdown"
		w.settle("x", "R")
		w.pass(time.Second)
		w.promote("x")
		w.claim("x", "n2-b")
		w.finish("x", "C")
	}},
	"a payload that arrives broken": {payload, func(w *world) {
		w.enqueue("x", 0).sum = "bad: checksum"
		w.claim("x", "n1-a")
		w.finish("x", "C")
	}},
	"a payload of another job": {payload, func(w *world) {
		w.enqueue("x", 0).sum = "another"
		w.claim("x", "n1-a")
		w.finish("x", "C")
	}},
	"a counter that is wrong": {counters, func(w *world) {
		w.once("x", "n1-a")
		w.totals["completed"]++
	}},
	"jobs that wait for ever": {settled, func(w *world) {
		w.enqueue("x", 0)
		w.settled = false
	}},
	"a second start without a cause": {duplicated, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.start("x")
		w.finish("x", "C")
	}},
	"a full Redis that settles nothing": {full, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.strike("redis-full", "", "", 8*time.Second)
		w.pass(time.Second)
		w.mark("x", "end", "ok")
		w.pass(10 * time.Second)
		w.settle("x", "C")
	}},
	"a full Redis that settles some": {full, func(w *world) {
		w.enqueue("x", 0)
		w.enqueue("y", 0)
		w.claim("x", "n1-a")
		w.claim("y", "n1-a")
		w.strike("redis-full", "", "", 8*time.Second)
		w.pass(time.Second)
		w.finish("x", "C")
		w.mark("y", "end", "fail")
		w.pass(10 * time.Second)
		w.settle("y", "R")
		w.pass(time.Second)
		w.promote("y")
		w.claim("y", "n1-a")
		w.finish("y", "C")
	}},
	"a claim from a paused queue": {held, func(w *world) {
		w.step("q", "pause", "c", history.Move{What: history.Pause})
		w.once("x", "n1-a")
	}},
	"a claim from a paused group": {groups, func(w *world) {
		w.configure("-,-,-,1")
		w.member("x", "")
		w.complete("x")
	}},
	"a job that overtakes an older one of its group": {order, func(w *world) {
		w.member("x", "")
		w.member("y", "")
		w.complete("y")
		w.complete("x")
	}},
	"a step that starts before the one it waits for": {steps, func(w *world) { w.playFlow("completed", "start:a run:b C:a") }},
	"a flow that never ends":                         {flows, func(w *world) { w.playFlow("completed", "run:a hangs") }},
	"a cancelled job that is tried again": {cancelling, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.step("q", "cancel", "c", history.Move{What: history.ToCancel, ID: "x"})
		w.finish("x", "R")
		w.pass(time.Second)
		w.promote("x")
		w.claim("x", "n1-a")
		w.finish("x", "C")
	}},
	"a refused id that nobody has": {linearizing, func(w *world) {
		w.call("enqueue", "x", history.Fail, func(op *history.Op) { op.Chosen, op.Error = true, exists })
		w.h.Ops[len(w.h.Ops)-1].Error = exists
	}},
	"a chosen id that is accepted twice": {linearizing, func(w *world) {
		chosen := func(op *history.Op) { op.Chosen = true }
		w.call("enqueue", "x", history.OK, chosen)
		w.pass(time.Second)
		w.call("enqueue", "x", history.OK, chosen)
	}},
	"a job with one attempt that is held ahead": {ahead, func(w *world) {
		w.enqueue("x", 0)
		w.last().Moves[0].Max = 1
		w.holdAhead("x")
		w.start("x")
		w.finish("x", "C")
	}},
	"a job that skips its items": {resume, func(w *world) {
		w.startResumable()
		w.load(0)
		w.finish("x", "C")
	}},
	"a job that goes on without its signal": {signals, func(w *world) {
		w.startResumable()
		w.mark("x", history.Signalled, "").Status = history.Came
		w.finish("x", "C")
	}},
	"a node that gains a goroutine every minute": {growth, func(w *world) {
		w.soak(time.Hour, func(u history.Usage, minute float64) { u.Amounts[history.NodeGoroutines] += minute })
	}},
	"a job that runs with the priority from before its edit": {edited, func(w *world) { startMove(w).take("leave, arrive, depart, run unedited") }},
	"a job that waits beside free workers":                   {healthy, func(w *world) { w.waitInSoak(func() {}) }},
	"a follower that misses the end of a text":               {followed, (*world).followShort},
	"a failed tick that nobody hears of":                     {crontabRule, func(w *world) { w.playCrontab("sfs", nil) }},
	"a standstill that nobody hears of":                      {toldRule, func(w *world) { w.standStill(); w.look(evidence.Problem{Rule: "dead"}, 0, 0) }},
	"a false alarm":                                          {quietRule, func(w *world) { w.once("x", "n1-a"); w.look(evidence.Problem{Rule: "behind"}, 0, 0) }},
	"a sick master that stays": {sickRule, func(w *world) {
		hit := w.strike("machine-slow-disk", "", "", time.Second)
		w.h.FaultEvents = append(w.h.FaultEvents, history.FaultEvent{T: hit.T, N: hit.N, Kind: hit.Kind, Phase: machines.Wrong, Note: "not within 30s"})
	}},
	"a revival that the log does not know": {linearizing, func(w *world) {
		w.enqueue("x", 0)
		w.claim("x", "n1-a")
		w.finish("x", "D")
		w.call("revive", "x", history.OK, nil)
	}},
}

func TestAHistoryThatBreaksARuleFailsByThatRule(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, c := range broken {
		seen[c.rule] = true
	}
	for _, rule := range Rules {
		if !seen[rule.Name] {
			t.Errorf("no history here breaks rule %q", rule.Name)
		}
	}
	for name, c := range broken {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld()
			w.once("before", "n3-c")
			c.do(w)
			h := w.h
			if h.Final == nil {
				h = w.history()
			}
			v := Judge(h)
			if got := ruled(t, v, c.rule); got.Verdict != Fail || v.Verdict != Fail {
				t.Errorf("rule %s is %s, the whole is %s: %q", c.rule, got.Verdict, v.Verdict, v.Why)
			}
		})
	}
}
