package jobs

import (
	"context"
	"fmt"
	"io"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/flows"
	"github.com/kelpiehq/kelpie/internal/store"
)

// namedFlows is how many flows a retry warns of.
const namedFlows = 3

// WarnOfOutdated says that some steps of a flow do not run again by themselves.
func WarnOfOutdated(w io.Writer, id string, steps []string) {
	fmt.Fprintf(w, "warning: flow %s has outdated steps, which started before a failed job was retried: %s; \"kelpie flows retry %s --outdated\" decides and runs them again\n",
		cli.OneLine(id), cli.FirstOf(steps), cli.OneLine(cli.ShellQuote(id)))
}

// warnOfFlows names the steps that have become outdated, since the action has revived jobs of their flows.
func (r *actionRun) warnOfFlows(ctx context.Context, resumed *store.ResumedFlows) {
	named := 0
	for _, f := range flows.Resumed(ctx, r.client, resumed.UIDs()) {
		steps := f.StepsAfterFailure()
		if len(steps) == 0 {
			continue
		}
		if named++; named > namedFlows {
			r.say(`warning: so have more flows; "kelpie flows list --state outdated" lists them when they have completed`)
			return
		}
		WarnOfOutdated(r.cmd.ErrOrStderr(), f.ID, steps)
	}
}
