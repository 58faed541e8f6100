package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// Flows must keep the order of their steps in any graph, so a run tests many random ones: 2 to 6 steps with 0 to 8
// jobs each. Some jobs fail, remove themselves or add jobs, and some flows are retried or cancelled. This file
// draws those flows, and contains the part of the handler that runs their jobs. The package chaos makes the calls
// that start them.

// Flow is a planned flow, with the calls that follow its start.
type Flow struct {
	history.Graph
	ID       string
	At       time.Duration   // after the run's Begin
	Requests []queue.Request // by step, without payloads
	Tasks    [][]Task        // by step; their Op is set at the start
	Calls    []FlowCall
}

// FlowCall is a planned retry or cancel.
type FlowCall struct {
	Verb  string
	Pause time.Duration // the wait after the previous call; 0 means until the flow has ended
}

// PlanFlows draws the flows of a run. The same arguments always give the same plan.
func PlanFlows(seed uint64, s history.Settings) []Flow {
	s.Queues = slices.DeleteFunc(slices.Clone(s.Queues), func(q string) bool { return q == s.PullQueue }) // pull workers read no inputs
	p := &planner{s: s, w: s.Work, rand: rand.New(rand.NewPCG(seed, seed^0x666c6f77))}
	all := make([]Flow, s.Work.Flows)
	for i := range all {
		f := &all[i]
		slot := s.Duration / time.Duration(len(all))
		f.ID, f.At, f.Graph = fmt.Sprintf("flow-%d", i+1), time.Duration(i)*slot+p.between(0, slot), p.drawGraph()
		for _, step := range f.Steps {
			f.Requests = append(f.Requests, queue.Request{
				Kind: Kind.Name(), JobOptions: queue.JobOptions{Queue: step.Queue, MaxAttempts: most, Backoff: shortBackoff},
			})
			f.Tasks = append(f.Tasks, p.drawTasks(step))
		}
		soon := func(verb string) FlowCall { return FlowCall{verb, p.between(time.Millisecond, 600*time.Millisecond)} }
		retry, cancel := FlowCall{Verb: history.RetryFlow}, soon(history.CancelFlow)
		choices := [][]FlowCall{nil, nil, {retry}, {retry}, {soon(history.RetryFlow), retry}, {cancel}, {retry, cancel}}
		f.Calls = choices[p.rand.IntN(len(choices))]
	}
	return all
}

// drawGraph draws a chain, a diamond, or a graph with random edges.
func (p *planner) drawGraph() history.Graph {
	steps := make([]history.FlowStep, 2+p.rand.IntN(5))
	shape, last := p.rand.IntN(3), len(steps)-1
	for i := range steps {
		s := &steps[i]
		s.Name, s.Queue, s.When = "s"+strconv.Itoa(i), p.s.Queues[p.rand.IntN(len(p.s.Queues))], "completed"
		s.Jobs = []int{0, 1, 1, 1, 1, 2, 3, 8}[p.rand.IntN(8)]
		if i > 0 && p.share(300) {
			s.When = []string{"ended", "failed"}[p.rand.IntN(2)]
		}
		for k := range i {
			chain, diamond, random := k == i-1, k == 0 && i < last || k > 0 && i == last || last == 1, p.share(500)
			if ![]bool{chain, diamond, random}[shape] {
				continue
			}
			s.After = append(s.After, steps[k].Name)
			if s.When == "completed" && p.share(300) {
				steps[k].AddsTo = append(steps[k].AddsTo, s.Name)
			}
		}
		if s.Inputs = s.After != nil && p.share(500); s.After == nil {
			s.When = "completed"
		}
		if p.share(150) {
			s.AddsTo = []string{s.Name}
		}
	}
	return history.Graph{Steps: steps}
}

// drawTasks draws the jobs that a step has at the start. Few fail, so that most steps run.
func (p *planner) drawTasks(s history.FlowStep) []Task {
	tasks := make([]Task, s.Jobs)
	for i := range tasks {
		t := &tasks[i]
		t.Run, t.Flow, t.Adds = p.between(p.w.Shortest, p.w.Longest), s.Job(i), s.AddsTo
		switch r := p.rand.IntN(100); {
		case r < 8:
			t.Acts = []Act{Fail, OK}
		case r < 9:
			t.Acts = []Act{Discard}
		case r < 14:
			t.BeforeRetry = Discard
		case r < 17:
			t.BeforeRetry = RemoveSelf
		}
	}
	return tasks
}

// performInFlow runs one attempt of a job of a flow. It records in run which inputs the attempt read and which jobs
// it added. An attempt adds its jobs even if it will fail, so that the judge can check that Kelpie drops those
// jobs.
func (w *Worker) performInFlow(ctx context.Context, t Task, job *queue.Job[[]byte], run *history.FlowRun) (string, error) {
	mark := jobrun.MarkOf(job)
	if mark.Inputs {
		run.Inputs = map[string][]string{}
		for input, err := range flows.AllInputs(ctx, job, "") {
			if errors.Is(err, flows.ErrInputsLater) {
				return string(Snooze), err
			} else if err != nil {
				return string(Discard), err
			}
			run.Inputs[input.Step] = append(run.Inputs[input.Step], string(input.Result))
		}
	}
	for i, step := range t.Adds {
		added := Task{Op: t.Op, Run: t.Run, Flow: history.FlowJob{Step: step, Name: t.Flow.Result(job.Fence) + "+" + strconv.Itoa(i)}}
		if step == t.Flow.Step { // the added job adds jobs too, but not to this step, so that the step ends
			added.Adds = slices.Delete(slices.Clone(t.Adds), i, i+1)
		}
		if err := jobrun.AddJob(job, step, added.Seal()); err != nil {
			return string(Discard), err
		}
		run.Added = append(run.Added, added.Flow)
	}
	if err := job.Result([]byte(t.Flow.Result(job.Fence))); err != nil {
		return string(Fail), err
	}
	if t.BeforeRetry != "" && mark.Round == 0 {
		t.Acts = []Act{t.BeforeRetry}
	}
	return w.perform(ctx, t, job)
}
