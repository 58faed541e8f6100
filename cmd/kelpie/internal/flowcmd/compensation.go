package flowcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/features/flows"
)

// A step with "when: failed" is a compensation: it undoes the work of a flow after a failure, for example by
// refunding a payment. An operator may retry or skip the failed job after that step has started. The flow then
// continues although its work was partly undone, and Kelpie cannot reverse the refund. The functions here warn the
// operator of such cases, and say how to stop a compensation that blocks a retry.

// warnOfStarted warns of the given compensations, which had started before a retry or a skip. It omits a
// compensation that has completed no job and is blocked or skipped after that action, because its start was taken
// back.
func (c call) warnOfStarted(steps []string) {
	for _, s := range c.flow.Steps {
		isTakenBack := s.Completed == 0 && (s.State == flows.Blocked || s.State == flows.Skipped)
		if slices.Contains(steps, s.Name) && !isTakenBack {
			fmt.Fprintf(c.cmd.ErrOrStderr(), "warning: step %s (when: failed) has already started; the flow goes on, and does not undo what that step has done\n", s.Name)
		}
	}
}

// warnOfNeedless warns of compensations that still run or have failed, although no step before them has a failed
// job any more. The warning says that a retry of the flow skips them.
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

// adviseToStop returns a hint with the command that cancels the jobs of a running step.
func adviseToStop(ctx context.Context, f *flows.Flow, s flows.StepInfo) string {
	ids, list := "JOB...", "; "+commandFor("jobs", f.ID, s.Name)+" lists its jobs"
	if page, _, _ := f.Jobs(ctx, s.Name, false, 0); s.Jobs == 1 && len(page) == 1 {
		ids, list = page[0].ID, ""
	}
	return fmt.Sprintf(`"kelpie jobs cancel -q %s %s" stops it, and then you can retry the flow%s`, cli.ShellQuote(s.Queue), ids, list)
}

// adviseToEnd returns the hint for a retry that was refused because the named compensation is still running.
func (c call) adviseToEnd(step string) string {
	s := c.flow.Steps[slices.IndexFunc(c.flow.Steps, func(s flows.StepInfo) bool { return s.Name == step })]
	return commandFor("show", c.flow.ID) + " says what it waits for; " + adviseToStop(c.ctx, c.flow, s)
}
