// Package flowcmd implements "kelpie flows". A flow is a graph of steps, each of which is one job or a batch of
// jobs. With these commands a script starts a flow from a file and waits for it, and an operator finds out why a
// flow failed and then retries, skips, cancels or removes it. The rules of flows are in package flows. This package
// parses arguments, prints results, and adds hints that name the next command to run.
package flowcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// New returns "kelpie flows".
func New() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "flows",
		Short: "Run chains, batches and graphs of jobs",
		Long: `A flow is a graph of steps. A step is one job or a batch of jobs, and starts when the steps
before it have completed. "kelpie help flows start" describes the file of a flow, and
docs/guides/flows.md has the details.`,
		Example: `  kelpie flows start --file album.jsonl --id album-17
  kelpie flows wait album-17
  kelpie flows jobs album-17 resize --failed
  kelpie flows retry album-17`,
	}, newStart(), newList(), newShow(), newJobs(), newWait(), newRetry(), newSkip(), newCancel(), newRemove())
}

// IDs returns the ids of the newest flows, for shell completion.
func IDs(ctx context.Context, c *queue.Client) ([]string, error) {
	page, _, err := flows.List(ctx, c, "", 0, listPage)
	return cli.Map(page, func(f *flows.Flow) string { return f.ID }), err
}

// call holds what a subcommand needs while it works on one flow.
type call struct {
	cmd    *cobra.Command
	ctx    context.Context
	client *queue.Client
	out    *cli.Output
	flow   *flows.Flow
	args   []string
}

// onFlow completes a command whose first argument is the id of a flow. The command then connects to Redis, reads
// that flow, and passes it to do.
func onFlow(cmd *cobra.Command, access connect.Access, do func(call) error) *cobra.Command {
	var s connect.Connection
	var asJSON bool
	if cmd.Args == nil {
		cmd.Args = cli.ExactArgs(1, "the id of a flow")
	}
	check := func(_ *cobra.Command, args []string) error { return flows.CheckID(args[0]) }
	cmd.RunE = s.Run(access, check, func(cmd *cobra.Command, c *queue.Client, args []string) error {
		out := cli.NewOutput(cmd, asJSON)
		out.Strict = access == connect.Write
		f, err := flows.Get(cmd.Context(), c, args[0])
		if err == nil {
			err = do(call{cmd, cmd.Context(), c, out, f, args})
		}
		if errors.Is(err, jobdata.ErrNoFlow) {
			return cli.NotFoundf(`"kelpie flows list" shows all flows; an ended flow is deleted after its retention`, "there is no flow %s", args[0])
		}
		return s.Explain(err)
	})
	s.AddFlags(cmd)
	cli.JSONFlag(cmd, &asJSON, "JSON")
	return cmd
}

// commandFor returns the text of a "kelpie flows" command for the given flow, in double quotes, for use in a hint.
func commandFor(verb, id string, more ...string) string {
	text := "kelpie flows " + verb + " " + cli.ShellQuote(id)
	for _, word := range more {
		text += " " + word
	}
	return `"` + text + `"`
}

const actionHelp = "\n\nThe command asks nothing, and is in the audit log. The JSON is "

func newRetry() *cobra.Command {
	var outdated bool
	cmd := onFlow(&cobra.Command{
		Use:   "retry ID",
		Short: "Run the failed jobs of a flow again",
		Long: `Run the failed jobs of a running or failed flow again, with the same ids. Skipped steps are
decided again. Completed jobs do not run again. The retry is refused while a step with
"when: failed" still handles the failure. If such a step has failed too, it waits for the work
before it, and runs only if that fails again.

A step with "when: ended" or "when: failed" that has started after a failure is outdated once a
retry takes that failure back, and so are the steps after it. They keep their old results.
--outdated decides them again, and runs them with new job ids, also in a completed flow.` + actionHelp + `that of "kelpie flows show".`,
		Example: "  kelpie flows retry album-17 && kelpie flows wait album-17\n  kelpie flows retry album-17 --outdated",
	}, connect.Write, func(c call) error {
		act, hint := admin.Operator.RetryFlow, "only a running or failed flow can be retried"
		if outdated {
			act, hint = admin.Operator.RetryOutdatedFlow, commandFor("show", c.flow.ID)+" names the outdated steps"
		} else if c.flow.State == flows.Completed && len(c.flow.OutdatedSteps()) > 0 {
			hint = commandFor("retry", c.flow.ID, "--outdated") + " runs its outdated steps again"
		} else if step := flows.RunningCompensation(c.flow.Info); step != "" {
			hint = c.adviseToEnd(step)
		} else if c.flow.State == flows.Failed && !c.flow.Cancelling {
			hint = commandFor("show", c.flow.ID) + " lists its steps"
		}
		started := flows.StartedCompensations(c.flow.Info, "")
		if err := c.act(act, hint); err != nil {
			return err
		}
		defer warn(c.cmd, c.client, c.flow)
		defer c.warnOfStarted(started)
		return c.report(view.FlowOf(c.flow.Info), stateText(c.flow.Info))
	})
	cmd.Flags().BoolVar(&outdated, "outdated", false, "also run the outdated steps again")
	cli.CommandLineOnly(cmd, "outdated")
	return cmd
}

func newCancel() *cobra.Command {
	return onFlow(&cobra.Command{
		Use:   "cancel ID",
		Short: "Cancel the jobs of a flow, and start no more steps",
		Long: `Cancel the jobs of a flow. No further step starts, whatever its "when". The flow is cancelled
when its jobs have ended, and cannot be retried. Its dead jobs are removed.` + actionHelp + `that of "kelpie flows show".`,
		Example: "  kelpie flows cancel album-17",
	}, connect.Write, func(c call) error {
		if err := c.act(admin.Operator.CancelFlow, ""); err != nil {
			return err
		}
		return c.report(view.FlowOf(c.flow.Info), stateText(c.flow.Info))
	})
}

func newRemove() *cobra.Command {
	return onFlow(&cobra.Command{
		Use:   "remove ID",
		Short: "Delete a flow that has ended",
		Long: `Delete a flow that has ended. Its id is free at once, and its jobs are deleted 10 minutes
later. Its dead jobs are removed at once, and the jobs behind them are cancelled.` + actionHelp + `{id, state}.`,
		Example: "  kelpie flows remove album-17",
	}, connect.Write, func(c call) error {
		hint := "only an ended flow can be removed; " + commandFor("cancel", c.flow.ID) + " ends it"
		if err := c.act(admin.Operator.RemoveFlow, hint); err != nil {
			return err
		}
		return c.report(map[string]string{"id": c.flow.ID, "state": "removed"}, "removed")
	})
}

// act applies the function "do" to the flow. If the flow's state does not allow that, act adds hint to the error.
func (c call) act(do func(admin.Operator, context.Context, *flows.Flow) error, hint string) error {
	err := do(connect.Operator(c.cmd, c.client), c.ctx, c.flow)
	if errors.Is(err, queue.ErrWrongState) {
		return cli.WithHint(hint, err)
	}
	return err
}

// report prints the result of an action. With --json it prints v, and otherwise it writes the flow's new state to
// stderr.
func (c call) report(v any, state string) error {
	if c.out.JSON {
		return c.out.PrintJSON(v)
	}
	fmt.Fprintf(c.cmd.ErrOrStderr(), "flow %s is %s\n", cli.OneLine(c.flow.ID), state)
	return nil
}
