package flowcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// A script that has started a flow runs "kelpie flows wait" to block until the flow ends. The exit code is 0 only
// if the flow has completed, so the script can chain its next command with &&. A timeout or Ctrl-C ends only the
// wait, and the flow continues. In a terminal, the command draws a progress bar meanwhile.

func newWait() *cobra.Command {
	var timeout time.Duration
	cmd := onFlow(&cobra.Command{
		Use:   "wait ID",
		Short: "Wait for the end of a flow",
		Long: `Wait until a flow is completed, failed or cancelled, and print its id and state. In a terminal,
stderr shows the progress. The JSON is that of "kelpie flows show".

Exit code: 0 if the flow has completed; 66 if it is unknown; else 1, also after --timeout.`,
		Example: "  kelpie flows wait album-17 --timeout 1h && echo published",
	}, connect.Read, func(c call) error { return wait(c, timeout) })
	cmd.Flags().Var(cli.PositiveFlag(&timeout, ""), "timeout", "stop waiting after that long; the flow goes on (default: no limit)")
	cli.CommandLineOnly(cmd, "timeout") // KELPIE_TIMEOUT means the timeout of a job's attempt
	return cmd
}

func wait(c call, timeout time.Duration) error {
	limit, expire := context.WithCancel(c.ctx) // not WithTimeout, whose error would look like a timeout of Redis
	defer expire()
	if timeout > 0 {
		defer time.AfterFunc(timeout, expire).Stop()
	}
	warn(c.cmd, c.client, c.flow)
	named := len(c.flow.OutdatedSteps())
	stop := cli.Background(c.showProgress)
	err := c.flow.Wait(limit)
	stop()
	f := c.flow.Info
	switch {
	case c.ctx.Err() != nil:
		return fmt.Errorf("%w; flow %s goes on", context.Cause(c.ctx), f.ID)
	case err != nil && limit.Err() == nil:
		return err
	}
	if len(f.OutdatedSteps()) > named {
		warnOfOutdated(c.cmd, c.flow)
	}
	c.out.Strict = true // a failed write is an error, because exit code 0 must mean that the flow has completed
	return cmp.Or(c.out.Result(view.FlowOf(f), cli.OneLine(f.ID)+" "+string(f.State)), failure(f))
}

// failure returns the error that sets the exit code of the wait, or nil if the flow has completed.
func failure(f flows.Info) error {
	failed := stepsWhere(f, func(s flows.StepInfo) bool { return s.Failed > 0 })
	switch {
	case f.State == flows.Completed:
		return nil
	case f.State == flows.Running:
		return cli.Errorf(cli.ExitFailed, commandFor("show", f.ID)+" shows its steps", "flow %s has not ended within --timeout", f.ID)
	case f.State == flows.Failed && len(failed) > 0:
		hint := commandFor("jobs", f.ID, failed[0], "--failed") + " shows the errors, and " + commandFor("retry", f.ID) + " runs these jobs again"
		return cli.Errorf(cli.ExitFailed, hint, "flow %s has %s in %s", f.ID, cli.CountJobs(int64(countsOf(f).failed), "failed"), cli.FirstOf(failed))
	}
	return cli.Failedf("flow %s is %s", f.ID, f.State)
}

const (
	progressEvery = 200 * time.Millisecond
	barSteps      = 1000
)

// showProgress draws a bar on a terminal until ctx ends. It reads its own copy of the flow, because the wait
// changes c.flow concurrently.
func (c call) showProgress(ctx context.Context) {
	if !cli.CanDraw(c.cmd.ErrOrStderr()) {
		return
	}
	bar := cli.NewProgressBar(c.cmd.ErrOrStderr(), "", barSteps, progressbar.OptionSetPredictTime(false), progressbar.OptionThrottle(0))
	defer bar.Clear()
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for {
		if f, err := flows.Get(ctx, c.client, c.args[0]); err == nil { // an error is left for the wait to report
			text, done := progress(f.Info)
			// Never fill the bar: a full bar is not redrawn, and the flow can still gain jobs.
			bar.Set(min(done, barSteps-1))
			bar.Describe(text)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// progress returns a line that describes the flow's progress, and the share of its jobs that have ended, on a scale
// from 0 to barSteps.
func progress(f flows.Info) (text string, done int64) {
	n := countsOf(f)
	text = part(n.completed, n.jobs) + " jobs"
	if n.failed > 0 {
		text += fmt.Sprintf(", %d failed", n.failed)
	}
	if running := stepsWhere(f, func(s flows.StepInfo) bool { return s.State == flows.Running }); len(running) > 0 {
		text += ", running " + cli.Shorten(strings.Join(running, " "), 20)
	}
	return cli.OneLine(text), int64(n.completed+n.failed) * barSteps / int64(max(n.jobs, 1))
}
