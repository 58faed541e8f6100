package jobs

import (
	"context"
	"fmt"
	"io"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// Retrying a dead job can affect the flow to which it belongs, in ways that the operator does not expect. Suppose
// that a step "report" with "when: ended" has already run after the job died. The retry makes that step outdated:
// it keeps its old result, and does not run again by itself. And a step that would undo the failed work is
// deferred: it runs only if the work fails again. The functions here tell the operator about both effects.

// namedFlows is the largest number of flows for which one command prints warnings.
const namedFlows = 3

// WarnOfOutdated warns that the given steps of a flow are outdated, and names the command that runs them again.
func WarnOfOutdated(w io.Writer, id string, steps []string) {
	fmt.Fprintf(w, "warning: flow %s has outdated steps, which started before a failed job was retried: %s; \"kelpie flows retry %s --outdated\" decides and runs them again\n",
		cli.OneLine(id), cli.FirstOf(steps), cli.OneLine(cli.ShellQuote(id)))
}

// SayDeferred names the undo steps of a flow that a retry has deferred, so that they do not run at the same time as
// the work that they would undo.
func SayDeferred(w io.Writer, f *flows.Flow) {
	if steps := f.DeferredSteps(); len(steps) > 0 && !f.Cancelling && f.State != flows.Cancelled {
		fmt.Fprintf(w, "flow %s: these steps undo work that was retried, and run only if it fails again: %s\n", cli.OneLine(f.ID), cli.FirstOf(steps))
	}
}

// warnOfFlows tells the operator how a retry of jobs has affected their flows.
func (r *actionRun) warnOfFlows(ctx context.Context, resumed *bulkstore.ResumedFlows) {
	if deferred := resumed.Deferred(); deferred > 0 {
		r.say("not moved to waiting, but left to the flow:", cli.CountJobs(deferred, ""), "of undo steps")
	}
	named := 0
	for _, f := range flows.Resumed(ctx, r.client, resumed.UIDs()) {
		outdated, whole := f.StepsAfterRevival(), resumed.WasRetried(f.UID())
		if len(outdated)+len(f.DeferredSteps()) == 0 && !whole {
			continue
		}
		if named++; named > namedFlows {
			r.say(`warning: more flows have such steps; "kelpie flows list --state outdated" lists those with outdated ones when they have completed`)
			return
		}
		if whole {
			r.say("flow " + cli.OneLine(f.ID) + ": a step that undoes the work has open jobs, so the flow stops it first, and then retries all its failed jobs")
		}
		SayDeferred(r.cmd.ErrOrStderr(), f)
		if len(outdated) > 0 {
			WarnOfOutdated(r.cmd.ErrOrStderr(), f.ID, outdated)
		}
	}
}
