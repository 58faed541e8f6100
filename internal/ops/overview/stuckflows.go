package overview

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// A running flow is stuck if it has not advanced for 15 minutes and one of its steps waits for a stuck job. A
// namespace can have 100,000 running flows, too many to read at once. So the reader goes through them in pages of
// 100, and keeps checking the flows that it has found.

const (
	flowsPerStep   = 100
	firstFlowSteps = 5 // so many steps of the first pass run without a pause
	flowStepPause  = 2 * time.Second
)

// UncheckedFlows is what the overview says while Flows.Unchecked is true.
const UncheckedFlows = "Not all running flows are checked yet, so one of them may be stuck."

// stuckFlow is a running flow that has not advanced, with a step that is stuck.
type stuckFlow struct {
	failedFlow
	wait stuck.Wait
	age  time.Duration
}

func (f stuckFlow) key() string {
	return fmt.Sprintf("%s:%s:%s", RuleFlowStuck, f.step.Queue, f.step.Name)
}

// flowSearch is the state of the search for stuck flows.
type flowSearch struct {
	whole bool // all steps of the first pass follow each other without a pause
	steps int
	after int64     // the last running flow that it has seen in this pass
	at    time.Time // of its last step, by Redis's clock
	named []string  // the flows that the stuck jobs belonged to at that step
}

// readStuckFlows checks the flows that were stuck before, the flows of the stuck jobs, and the next page of all
// running flows. Among 100,000 flows it can take long to reach a certain flow. But the search for stuck jobs
// reports that flow's queue without such a delay.
func (r *reader) readStuckFlows(ctx context.Context) (bool, error) {
	known, search := &r.known.Flows, &r.flowSearch
	if known.Counts[flows.Running] == 0 {
		known.stuck, known.Searched, known.Unchecked = nil, known.Counts != nil, false
		return false, nil
	}
	var named []string
	for _, q := range r.queues {
		for _, w := range q.stuck {
			if w.Flow != "" && len(named) < judgedFlows {
				named = append(named, w.Flow)
			}
		}
	}
	pause := searchPeriod
	if search.after != 0 {
		pause = flowStepPause
	}
	hurries := !known.Searched && (search.whole || search.steps < firstFlowSteps)
	if !hurries && r.known.At.Sub(search.at).Abs() < pause && slices.Equal(named, search.named) {
		return false, nil
	}
	search.steps, search.at, search.named = search.steps+1, r.known.At, named
	page, next, err := flows.OldestRunning(ctx, r.client, search.after, flowsPerStep)
	search.after, known.Searched = next, known.Searched || next == 0
	if known.Unchecked = !known.Searched; err != nil {
		return true, err
	}
	ids := slices.Concat(named, view.Map(known.stuck, func(f stuckFlow) string { return f.id }))
	slices.Sort(ids)
	others, err := flows.RunningOf(ctx, r.client, slices.DeleteFunc(slices.Compact(ids), func(id string) bool {
		return slices.ContainsFunc(page, func(f *flows.Flow) bool { return f.ID == id })
	}))
	if err != nil {
		return true, err
	}
	return true, r.judgeFlows(ctx, append(others, page...))
}

func (r *reader) judgeFlows(ctx context.Context, all []*flows.Flow) error {
	all = filter(all, func(f *flows.Flow) bool { return r.known.At.Sub(f.AdvancedAt()) >= stuck.After })
	waits, err := stuck.Steps(ctx, r.store, r.known.Served, all)
	if err != nil {
		return err
	}
	slices.SortStableFunc(all, func(a, b *flows.Flow) int { return a.AdvancedAt().Compare(b.AdvancedAt()) })
	var found []stuckFlow
	for _, f := range all {
		if i := slices.IndexFunc(f.Steps, func(s flows.StepInfo) bool { return waits[f][s.Name].Stuck }); i >= 0 {
			w := waits[f][f.Steps[i].Name]
			found = append(found, stuckFlow{failedFlow{f.ID, f.Queues(), f.Steps[i]}, w, min(r.known.At.Sub(f.AdvancedAt()), w.Age)})
		}
	}
	r.known.Flows.stuck = first(found, judgedFlows)
	return nil
}

// stuckProblems returns one problem for all flows that are stuck at the same step.
func (f Flows) stuckProblems() (all []Problem) {
	for _, one := range f.stuck {
		if !slices.ContainsFunc(all, func(p Problem) bool { return p.Key == one.key() }) {
			p := Problem{Key: one.key(), Rule: RuleFlowStuck, Action: ActionFlow, Queue: one.step.Queue}
			f.describeStuck(&p)
			all = append(all, p)
		}
	}
	return all
}

// describeStuck sets the texts of a problem of RuleFlowStuck. It returns false if f contains no stuck flow with the
// problem's key.
func (f Flows) describeStuck(p *Problem) bool {
	same := filter(f.stuck, func(one stuckFlow) bool { return one.key() == p.Key })
	if len(same) == 0 {
		return false
	}
	oldest := same[0]
	p.Flow, p.Jobs, p.Advice = oldest.id, int64(len(same)), oldest.wait.Advice
	p.Title = fmt.Sprintf("Flow %s has not advanced for %s, at step %s in %s.", oldest.id, span(oldest.age), oldest.step.Name, oldest.step.Queue)
	if p.Detail = "Its job waits for " + oldest.wait.For + "."; len(same) > 1 {
		p.Detail += " At least " + count(int64(len(same)), "flow") + " are stuck at this step."
	}
	return true
}
