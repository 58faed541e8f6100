package overview

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// startFlow starts a flow with one step of some jobs in the queue mail.
func (w *world) startFlow(id string, jobs int, o queue.JobOptions) *flows.Flow {
	o.Queue = "mail"
	d := must(flows.NewDraft(w.Client, id, 0))
	check(d.Step(w.ctx, flows.Definition{Name: "send", Batch: true, Request: queue.Request{Kind: "send", JobOptions: o}}))
	for range jobs {
		check(d.Job(w.ctx, "send", nil))
	}
	return must(d.Start(w.ctx))
}

// sweep lets time pass, and has the sweeper work on the flows.
func (w *world) sweep(d time.Duration) {
	w.pass(d)
	must(flows.NewRunner(w.Client, check).Settle(w.ctx))
}

var flowCases = map[string]func(w *world){
	"it waits for a due time": func(w *world) {
		w.startFlow("f", 1, queue.JobOptions{Delay: 72 * time.Hour})
		w.sweep(0)
		w.sweep(48 * time.Hour)
		w.want("", "")
	},
	"its queue is paused": func(w *world) {
		w.startFlow("f", 1, queue.JobOptions{})
		w.sweep(0)
		check(w.Pause(w.ctx, "mail"))
		w.sweep(59 * time.Minute)
		w.want("", "")
		w.sweep(2 * time.Minute)
		w.want("flow-stuck:mail:send paused:mail", "Flow f has not advanced for 61 minutes, at step send in mail. Its job waits for its queue, which is paused.")
	},
	"its job snoozes for ever": func(w *world) {
		w.startFlow("f", 1, queue.JobOptions{})
		for range 5 {
			w.sweep(4 * time.Minute)
			w.run(1, queue.Snooze(time.Minute))
		}
		w.want("stuck:mail:snooze flow-stuck:mail:send", "kelpie jobs cancel -q mail flow:")
	},
	"a job is dead while another one runs": func(w *world) {
		f := w.startFlow("f", 2, queue.JobOptions{})
		w.sweep(0)
		claims := w.exchange(jobrun.Fetch{Want: 2})
		w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{claims[0].Settle("n1", queue.Discard(errDown))}})
		w.sweep(2 * time.Minute)
		w.want("flow:mail:send dead:mail:"+must(w.DeadGroups(w.ctx, queue.Filter{}, "mail")).Groups[0].Cause, "That flow still runs.")
		check(f.Refresh(w.ctx))
		if got := must(stuck.OfFlow(w.ctx, w.Client, f))["send"]; got.Job != claims[1].ID || got.Cause != stuck.Attempt {
			w.t.Errorf("the step waits for %+v", got)
		}
		check(f.Retry(w.ctx))
		w.sweep(0)
		w.want("", "")
		if w.redis.Exists(store.Of(w).Keys.Flow("", "failing")) {
			w.t.Error("the flow is still listed as failing")
		}
	},
	"a rate works its batch off": func(w *world) {
		w.limitGroups("2/h")
		f := w.startFlow("f", 4, queue.JobOptions{Group: "g"})
		w.sweep(0)
		for range 8 {
			w.run(9, nil)
			w.sweep(15 * time.Minute)
			w.want("", "")
		}
		if check(f.Refresh(w.ctx)); f.Steps[0].FinishedAt.Sub(f.Steps[0].StartedAt) != 105*time.Minute {
			w.t.Errorf("got %+v", f.Steps[0])
		}
	},
	"nobody enqueues its job": func(w *world) {
		w.startFlow("f", 1, queue.JobOptions{})
		w.jump(15 * time.Minute)
		w.want("flow-lag flow-stuck:mail:send", "the sweeper, which has to enqueue it")
	},
}

func TestAFlowThatDoesNotAdvanceIsAProblem(t *testing.T) {
	t.Parallel()
	for name, run := range flowCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(newWorld(t))
		})
	}
}

// putBehindOthers lists more flows before the only running one than the first steps of a search read.
func (w *world) putBehindOthers() {
	running := store.Of(w).Keys.Flow("", "running")
	must(w.redis.ZAdd(running, 1e6, must(w.redis.ZMembers(running))[0]))
	for i := range 2 * firstFlowSteps * flowsPerStep {
		must(w.redis.ZAdd(running, float64(i+1), fmt.Sprint("other", i)))
	}
}

func TestOneLookFindsAStuckFlowBehindManyOthers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.startFlow("last", 1, queue.JobOptions{})
	w.putBehindOthers()
	w.jump(15 * time.Minute)
	w.want("flow-lag flow-stuck:mail:send", "Flow last")

	// A monitor takes its time, and says so.
	for range firstFlowSteps + 1 {
		if s := w.snapshot(); !s.Flows.Unchecked || s.Flows.Searched || has(s.Problems, "flow-stuck:mail:send") {
			t.Fatalf("after %d steps: %+v", w.reader.flowSearch.steps, s.Flows)
		}
		w.jump(flowStepPause)
	}
	if s := w.snapshot(); s.Flows.Unchecked || !s.Flows.Searched || !has(s.Problems, "flow-stuck:mail:send") {
		t.Errorf("after the last step: %+v", s.Flows)
	}
}

func TestAStuckJobNamesItsFlowBehindManyOthers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.startFlow("last", 1, queue.JobOptions{})
	w.sweep(0)
	w.putBehindOthers()
	w.sweep(20 * time.Minute)
	w.want("stuck:mail:worker flow-stuck:mail:send", "Flow last")
	if s := w.snapshot(); w.reader.flowSearch.steps > firstFlowSteps || len(s.For(onlyQueue("other")).Flows.stuck) > 0 {
		t.Errorf("a first look takes %d steps, or a viewer of another queue sees the flow", w.reader.flowSearch.steps)
	}
}
