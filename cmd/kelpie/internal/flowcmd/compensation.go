package flowcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/features/flows"
)

// warnOfStarted names the steps with "when: failed" that had started before a retry or a skip. It leaves
// out those that have not completed a job, and now wait for their work or were skipped.
func (c call) warnOfStarted(steps []string) {
	for _, s := range c.flow.Steps {
		isTakenBack := s.Completed == 0 && (s.State == flows.Blocked || s.State == flows.Skipped)
		if slices.Contains(steps, s.Name) && !isTakenBack {
			fmt.Fprintf(c.cmd.ErrOrStderr(), "warning: step %s (when: failed) has already started; the flow goes on, and does not undo what that step has done\n", s.Name)
		}
	}
}

// warnOfNeedless says how to give up the steps with "when: failed" whose failure was taken back.
func warnOfNeedless(cmd *cobra.Command, f *flows.Flow) {
	for _, s := range flows.NeedlessCompensations(f.Info) {
		state := "has failed"
		if s.State == flows.Running {
			state = "still runs"
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: step %s (when: failed) %s, but no step before it has a failed job now; %s skips it\n",
			s.Name, state, cli.OneLine(commandFor("retry", f.ID)))
	}
}

// adviseToStop says how to stop a step that runs.
func adviseToStop(ctx context.Context, f *flows.Flow, s flows.StepInfo) string {
	ids, list := "JOB...", "; "+commandFor("jobs", f.ID, s.Name)+" lists its jobs"
	if page, _, _ := f.Jobs(ctx, s.Name, false, 0); s.Jobs == 1 && len(page) == 1 {
		ids, list = page[0].ID, ""
	}
	return fmt.Sprintf(`"kelpie jobs cancel -q %s %s" stops it, and then you can retry the flow%s`, cli.ShellQuote(s.Queue), ids, list)
}

// adviseToEnd says what to do about a step that keeps a flow from a retry.
func (c call) adviseToEnd(step string) string {
	s := c.flow.Steps[slices.IndexFunc(c.flow.Steps, func(s flows.StepInfo) bool { return s.Name == step })]
	return commandFor("show", c.flow.ID) + " says what it waits for; " + adviseToStop(c.ctx, c.flow, s)
}
