package overview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// A flow with a failed job stays unfinished until an operator retries, skips or removes something. The reader
// therefore counts the flows and reads the 50 newest failed ones, and the rules here turn them into problems.
// stuckflows.go and outdated.go do the same for flows that do not advance, and for flows with an outdated step.

const (
	flowLagAfter = time.Minute
	judgedFlows  = 50 // how many flows of one sort, such as failed, are examined
)

// Flows is what a Snapshot knows of flows.
type Flows struct {
	Used   bool                  // a flow was started in this namespace; until then no flows are read
	Unread bool                  // the other fields are missing or old, for example because their master is away
	Counts map[flows.State]int64 // nil for a viewer of some queues
	lag    time.Duration         // how far the sweeper's work on flows is overdue
	failed []failedFlow          // the flows with a failed job, newest first, but those that still run before the others
	runs   map[string]bool       // by id, whether such a flow still runs
	undo   map[queueKind]bool    // the queues and kinds of the unfinished undo steps of these flows

	Searched  bool        // the first search for stuck flows has ended
	Unchecked bool        // the first search has begun, but has not seen all running flows
	stuck     []stuckFlow // oldest first

	outdated []outdatedFlow // newest first
}

type queueKind struct{ queue, kind string }

// failedFlow is a flow with the first of its steps that has a failed job.
type failedFlow struct {
	id     string
	queues []string
	step   flows.StepInfo
}

func (f failedFlow) key() string { return string(RuleFlow) + ":" + f.step.Queue + ":" + f.step.Name }

// MayUseFlow reports whether v may use all queues of a flow.
func MayUseFlow(v Viewer, queues []string) bool {
	return !slices.ContainsFunc(queues, func(name string) bool { return !v.MayUse(name) })
}

// readFlows counts the flows every 2 s, and reads the failed and the outdated flows again after a change.
func (r *reader) readFlows(ctx context.Context) (bool, error) {
	known := &r.known.Flows
	if !known.Used || !due(&r.flowsDue, 2*time.Second) {
		return false, nil
	}
	totals, err := flows.Survey(ctx, r.store)
	if err == nil {
		known.Counts, known.lag = totals.Flows, totals.Lag
		version := []any{totals.Flows[flows.Failed], first(r.known.AuditLog, 1), totals.Failing}
		if totals.Failing > 0 { // more of their jobs can fail
			version = append(version, r.known.At.Truncate(searchPeriod))
		}
		err = r.readPart("failed flows", version, func() error { return r.readFailedFlows(ctx) })
	}
	if err == nil {
		err = r.readOutdatedFlows(ctx, totals.Outdated)
	}
	if known.Unread = err != nil; errors.Is(err, queue.ErrFormat) { // a damaged flow must not hide the queues
		err = nil
	}
	return true, err
}

func (r *reader) readFailedFlows(ctx context.Context) error {
	all, _, err := flows.List(ctx, r.client, flows.Failed, 0, judgedFlows)
	if err != nil {
		return err
	}
	failing, err := flows.Failing(ctx, r.client, judgedFlows)
	if err != nil {
		return err
	}
	r.known.Flows.failed, r.known.Flows.runs = nil, map[string]bool{}
	r.known.Flows.undo = map[queueKind]bool{}
	for _, f := range append(filter(failing, func(f *flows.Flow) bool { return !f.Cancelling }), all...) {
		r.known.Flows.runs[f.ID] = f.State == flows.Running
		if i := slices.IndexFunc(f.Steps, func(s flows.StepInfo) bool { return s.Failed > 0 }); i >= 0 {
			r.known.Flows.failed = append(r.known.Flows.failed, failedFlow{f.ID, f.Queues(), f.Steps[i]})
		}
		deferred := f.DeferredByRetry()
		for _, s := range f.Steps {
			if slices.Contains(deferred, s.Name) {
				r.known.Flows.undo[queueKind{s.Queue, s.Kind}] = true
			}
		}
	}
	return nil
}

// markUndo returns the groups with DeadGroup.Undoes set. It does not modify the slice that it gets.
func (f Flows) markUndo(groups []DeadGroup) []DeadGroup {
	if len(f.undo) == 0 {
		return groups
	}
	return view.Map(groups, func(g DeadGroup) DeadGroup {
		g.Undoes = g.hasFlowJob && f.undo[queueKind{g.Queue, g.Kind}]
		return g
	})
}

// problems returns all problems of flows. Flows that failed at the same step share one problem, so that an outage
// does not cause a notification for each flow.
func (f Flows) problems() (all []Problem) {
	if f.lag >= flowLagAfter {
		all = append(all, Problem{
			Rule: RuleFlowLag, Title: "Flows do not advance.", Detail: "The sweeper's work on a flow is overdue by " + span(f.lag) + ".",
			Advice: `"kelpie doctor" finds the usual causes, such as a key of the wrong type or a master that is away`,
		})
	}
	all = append(all, f.outdatedProblems()...)
	for _, failed := range f.failed {
		if !slices.ContainsFunc(all, func(p Problem) bool { return p.Key == failed.key() }) {
			p := Problem{Key: failed.key(), Rule: RuleFlow, Action: ActionFlow, Queue: failed.step.Queue}
			f.describe(&p)
			all = append(all, p)
		}
	}
	return append(all, f.stuckProblems()...)
}

// describe sets the texts of a problem of RuleFlow. It returns false if f contains no failed flow with the
// problem's key.
func (f Flows) describe(p *Problem) bool {
	same := filter(f.failed, func(failed failedFlow) bool { return failed.key() == p.Key })
	if len(same) == 0 {
		return false
	}
	id, step := same[0].id, same[0].step
	subject, jobs := "Flow "+id, "Its job failed."
	if step.Jobs > 1 {
		jobs = fmt.Sprintf("%s of %s failed.", count(int64(step.Failed), "job"), digits(int64(step.Jobs)))
	}
	p.Flow, p.Jobs, p.Detail = id, 0, jobs
	if len(same) > 1 {
		subject, p.Flow, p.Detail = count(int64(len(same)), "flow"), "", "The newest is "+id+"."
		if len(f.failed) >= judgedFlows {
			subject = "At least " + subject
		}
	}
	for _, failed := range same {
		p.Jobs += int64(failed.step.Failed)
	}
	p.Title = fmt.Sprintf("%s failed at step %s in %s.", subject, step.Name, step.Queue)
	p.Advice = fmt.Sprintf("kelpie flows jobs %s %s --failed; then retry or remove the flow, or skip these jobs", view.ShellQuote(id), step.Name)
	if step.When == flows.Failed && step.Outdated { // it is the first step with a failed job
		p.Advice = fmt.Sprintf("kelpie flows retry %s; that skips this step, since the failure that started it was taken back", view.ShellQuote(id))
	}
	if f.runs[id] { // it is not among the failed flows, and cannot be removed
		p.Flow, p.Detail = id, p.Detail+" That flow still runs."
		p.Advice = strings.Replace(p.Advice, "remove the flow", "cancel the flow", 1)
	}
	return true
}

// StillRuns reports whether a problem is about a flow that has a failed job, but has not ended.
func (f Flows) StillRuns(p Problem) bool { return p.Rule == RuleFlow && f.runs[p.Flow] }

// visibleTo leaves out the flows that v may not see. It also drops the counts, because they include those flows.
func (f Flows) visibleTo(v Viewer) Flows {
	f.Counts, f.failed = nil, filter(f.failed, func(failed failedFlow) bool { return MayUseFlow(v, failed.queues) })
	f.outdated = filter(f.outdated, func(one outdatedFlow) bool { return MayUseFlow(v, one.queues) })
	f.stuck = filter(f.stuck, func(one stuckFlow) bool { return MayUseFlow(v, one.queues) })
	return f
}

// redescribe rewrites the problems of flows so that they mention only the flows in f. It drops a problem for which
// no flow is left.
func (f Flows) redescribe(problems []Problem) (kept []Problem) {
	for _, p := range problems {
		if p.Rule == RuleFlowOutdated && !f.describeOutdated(&p) {
			continue
		}
		if (p.Rule != RuleFlow || f.describe(&p)) && (p.Rule != RuleFlowStuck || f.describeStuck(&p)) {
			kept = append(kept, p)
		}
	}
	return kept
}
