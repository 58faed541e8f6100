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
	cli.CommandLineOnly(cmd, "timeout") // KELPIE_TIMEOUT is that of an attempt
	return cmd
}

func wait(c call, timeout time.Duration) error {
	limit, expire := context.WithCancel(c.ctx) // a deadline would look like a fault of Redis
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
	c.out.Strict = true // exit code 0 says that it has completed
	return cmp.Or(c.out.Result(view.FlowOf(f), cli.OneLine(f.ID)+" "+string(f.State)), failure(f))
}

// failure returns the error for the exit code of a wait.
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

// showProgress draws a bar on a terminal until ctx ends. It reads the flow itself, since the wait
// changes c.flow.
func (c call) showProgress(ctx context.Context) {
	if !cli.CanDraw(c.cmd.ErrOrStderr()) {
		return
	}
	bar := cli.NewProgressBar(c.cmd.ErrOrStderr(), "", barSteps, progressbar.OptionSetPredictTime(false), progressbar.OptionThrottle(0))
	defer bar.Clear()
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for {
		if f, err := flows.Get(ctx, c.client, c.args[0]); err == nil { // the wait reports an error
			text, done := progress(f.Info)
			bar.Set(min(done, barSteps-1)) // a full bar is not drawn again, and jobs can still be added
			bar.Describe(text)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// progress describes a flow in a line, and says how many of barSteps are done.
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
