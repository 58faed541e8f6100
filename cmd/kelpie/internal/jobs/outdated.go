package jobs

import (
	"context"
	"fmt"
	"io"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// namedFlows is how many flows a retry warns of.
const namedFlows = 3

// WarnOfOutdated says that some steps of a flow do not run again by themselves.
func WarnOfOutdated(w io.Writer, id string, steps []string) {
	fmt.Fprintf(w, "warning: flow %s has outdated steps, which started before a failed job was retried: %s; \"kelpie flows retry %s --outdated\" decides and runs them again\n",
		cli.OneLine(id), cli.FirstOf(steps), cli.OneLine(cli.ShellQuote(id)))
}

// SayDeferred names the undo steps that a retry has kept from running with their work.
func SayDeferred(w io.Writer, f *flows.Flow) {
	if steps := f.DeferredSteps(); len(steps) > 0 && !f.Cancelling && f.State != flows.Cancelled {
		fmt.Fprintf(w, "flow %s: these steps undo work that was retried, and run only if it fails again: %s\n", cli.OneLine(f.ID), cli.FirstOf(steps))
	}
}

// warnOfFlows says what the action has done to flows beyond reviving their jobs.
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
