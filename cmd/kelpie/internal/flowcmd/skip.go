package flowcmd

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// Sometimes a job of a flow can never succeed, such as the resize of one corrupt image in an album of 500, and the
// later steps stay blocked. With "kelpie flows skip", an operator gives up that job, or all failed jobs of its
// step. The flow then continues as if they had completed.

func newSkip() *cobra.Command {
	var index *int
	checkIndex := func(_ *cobra.Command, args []string) error {
		if len(args) < 3 {
			return nil
		}
		n, err := strconv.Atoi(args[2])
		if index = &n; err != nil || n < 0 {
			return cli.Usagef("index %q: must be a whole number, 0 or more", cli.Clip(args[2]))
		}
		return nil
	}
	return onFlow(&cobra.Command{
		Use:   "skip ID STEP [INDEX]",
		Short: "Give up failed jobs of a flow, so that it goes on",
		Long: `Give up the failed jobs of a step, or only the one with INDEX. They never run again, and the
flow goes on as if they had completed. Later steps get them as failed inputs, without a result.
Jobs that are held behind a dead strict job are not skipped: they run.` + actionHelp + `that of "kelpie flows show".`,
		Example: "  kelpie flows jobs album-17 resize --failed\n  kelpie flows skip album-17 resize 3",
		Args:    cobra.MatchAll(cli.ArgsBetween(2, 3, "the id of a flow or the name of its step"), checkIndex),
	}, connect.Write, func(c call) error { return skip(c, c.args[1], index) })
}

func skip(c call, step string, index *int) error {
	if err := c.checkStep(step); err != nil {
		return err
	}
	started := flows.StartedCompensations(c.flow.Info, step)
	n, err := connect.Operator(c.cmd, c.client).SkipInFlow(c.ctx, c.flow, step, index)
	if errors.Is(err, queue.ErrWrongState) && (c.flow.Cancelling || c.flow.State == flows.Cancelled) {
		return cli.WithHint(`a cancel is final; "kelpie flows start" starts a new flow`, err)
	} else if lacksJob := errors.Is(err, queue.ErrNoJob) && !errors.Is(err, jobdata.ErrNoFlow); lacksJob || errors.Is(err, queue.ErrWrongState) {
		return cli.WithHint(commandFor("jobs", c.flow.ID, step, "--failed")+" lists the failed jobs", err)
	} else if err != nil {
		return err
	}
	defer warn(c.cmd, c.client, c.flow)
	defer c.warnOfStarted(started)
	return c.report(view.FlowOf(c.flow.Info), fmt.Sprintf("%s, with %s", stateText(c.flow.Info), cli.CountJobs(int64(n), "skipped")))
}

// showHeldAndSkipped adds lines to "kelpie flows show" for each step with skipped jobs, or with jobs that are held
// behind a dead job of their strict group.
func showHeldAndSkipped(f flows.Info, line func(name, value string)) {
	for _, s := range f.Steps {
		if s.Held > 0 {
			line("held", fmt.Sprintf("%d of the failed jobs of %s, behind a dead job: retry the flow, or skip that job", s.Held, s.Name))
		}
		if s.Skipped > 0 {
			line("skipped", fmt.Sprintf("%d of the jobs of %s", s.Skipped, s.Name))
		}
	}
}
