package overview

import (
	"context"
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// A step of a flow can start although a job before it has failed. If an operator later retries that job, the step
// does not run again, so its result may be outdated. The flow still completes, and nobody would notice. So such
// flows are reported, with the command that runs the outdated steps again.

// outdatedFlow is a completed flow with the first of its outdated steps.
type outdatedFlow failedFlow

func (f outdatedFlow) key() string {
	return string(RuleFlowOutdated) + ":" + f.step.Queue + ":" + f.step.Name
}

// readOutdatedFlows reads the newest outdated flows again if something has changed. total is the number of all
// outdated flows.
func (r *reader) readOutdatedFlows(ctx context.Context, total int64) error {
	return r.readPart("outdated flows", []any{total, first(r.known.AuditLog, 1)}, func() error {
		if total == 0 {
			r.known.Flows.outdated = nil
			return nil
		}
		all, _, err := flows.List(ctx, r.client, flows.Outdated, 0, judgedFlows)
		if err != nil {
			return err
		}
		r.known.Flows.outdated = nil
		for _, f := range all {
			if i := slices.IndexFunc(f.Steps, func(s flows.StepInfo) bool { return s.Outdated }); i >= 0 {
				r.known.Flows.outdated = append(r.known.Flows.outdated, outdatedFlow{id: f.ID, queues: f.Queues(), step: f.Steps[i]})
			}
		}
		return nil
	})
}

// outdatedProblems returns one problem for all flows that have the same outdated step.
func (f Flows) outdatedProblems() (all []Problem) {
	for _, one := range f.outdated {
		if !slices.ContainsFunc(all, func(p Problem) bool { return p.Key == one.key() }) {
			p := Problem{Key: one.key(), Rule: RuleFlowOutdated, Action: ActionFlow, Queue: one.step.Queue}
			f.describeOutdated(&p)
			all = append(all, p)
		}
	}
	return all
}

// describeOutdated sets the texts of a problem of RuleFlowOutdated. It returns false if f contains no outdated flow
// with the problem's key.
func (f Flows) describeOutdated(p *Problem) bool {
	same := filter(f.outdated, func(one outdatedFlow) bool { return one.key() == p.Key })
	if len(same) == 0 {
		return false
	}
	id, step := same[0].id, same[0].step
	subject := "Flow " + id
	p.Flow, p.Detail = id, "It started after a failure, and did not run again when the failed job was retried."
	p.Advice = fmt.Sprintf("kelpie flows retry %s --outdated; or remove the flow to keep what it has done", view.ShellQuote(id))
	if len(same) > 1 {
		subject, p.Detail = count(int64(len(same)), "flow"), p.Detail+" The newest flow is "+id+"."
		p.Advice += `. "kelpie flows list --state outdated" lists all`
		if len(f.outdated) == judgedFlows {
			subject = "At least " + subject
		}
	}
	p.Title = fmt.Sprintf("%s completed, but step %s in %s is outdated.", subject, step.Name, step.Queue)
	return true
}
