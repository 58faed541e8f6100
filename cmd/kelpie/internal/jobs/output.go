package jobs

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A job can write text while it runs, such as the stdout of a backup program, and Kelpie keeps that text in Redis.
// "kelpie jobs output" prints it, so that an operator need not log in to the machine that ran the job. "kelpie
// schedules output" does the same for the newest run of a schedule. With --follow, both keep printing until the job
// has ended, like "tail -f".

const outputHelp = `A job keeps the first 64,000 and the last 192,000 bytes that it has written
since its last failure. Programs write there with "command_log: output". A line that is redrawn, such as a
progress bar, appears once. Colors and other control sequences are dropped. --json prints the
stored text, as one line {text, skipped, restart} for each part.

A job without a retention keeps its output for a minute after its end. With --follow the exit
code is 1 if the job is dead or cancelled.`

func newOutput() *cobra.Command {
	var s connect.Connection
	var name string
	var follow, asJSON bool
	cmd := &cobra.Command{
		Use:     "output ID",
		Short:   "Print the output of a job, or follow it",
		Long:    "Print the output of a job. " + outputHelp,
		Example: "  kelpie jobs output order-17 --follow",
		Args:    cli.ExactArgs(1, "the id of the job"),
		RunE: s.Run(connect.Read, checkIDs, func(cmd *cobra.Command, c *queue.Client, ids []string) error {
			return s.Explain(printOutput(cmd, c, cli.NewOutput(cmd, asJSON), name, ids[0], follow))
		}),
	}
	s.AddFlags(cmd)
	cmd.Flags().VarP(cli.NameFlag(&name, "queue", ""), "queue", "q", "queue of the job (default: look in all)")
	addFollowFlag(cmd, &follow)
	cli.JSONFlag(cmd, &asJSON, "JSON lines")
	return cmd
}

func newScheduleOutput() *cobra.Command {
	var follow bool
	cmd := scheduleCommand(&cobra.Command{
		Use:     "output NAME",
		Short:   "Print the output of the newest run, or follow it",
		Long:    "Print the output of the newest run of a schedule. " + outputHelp,
		Example: "  kelpie schedules output nightly",
	}, connect.Read, func(cmd *cobra.Command, c *queue.Client, out *cli.Output, args []string) error {
		s, err := c.Schedule(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		if len(s.Runs) == 0 {
			return cli.NotFoundf(`"kelpie schedules run `+s.Name+`" starts one`, "schedule %s has no run yet", s.Name)
		}
		return printOutput(cmd, c, out, s.Job.Queue, s.Runs[0].JobID, follow)
	})
	addFollowFlag(cmd, &follow)
	return cmd
}

func addFollowFlag(cmd *cobra.Command, follow *bool) {
	cmd.Flags().BoolVarP(follow, "follow", "f", false, "also print new text, until the job has ended")
	cli.CommandLineOnly(cmd, "follow")
}

// printOutput prints the output of a job in the queue name. If name is empty, it looks for the job in all queues.
func printOutput(cmd *cobra.Command, c *queue.Client, out *cli.Output, name, id string, follow bool) error {
	r, err := findJob(cmd.Context(), c, name, id)
	if err != nil {
		return err
	}
	read := store.Of(c).ReadOutput
	if follow {
		read = func(ctx context.Context, name, id string, at store.OutputQuery) (store.OutputText, error) {
			return queuecontrol.Private.Jobs(c).WithReach(store.ReportQueue(&r.Queue)).AwaitOutput(ctx, name, id, at)
		}
	}
	p := outputPrinter{out: out, display: joboutput.Display{IsTerminal: cli.IsTerminal(cmd.OutOrStdout())}}
	// If stdout is broken, an earlier write has already returned the error.
	defer func() { _ = out.PrintAll(p.display.End()) }()
	for at := (store.OutputQuery{}); ; {
		text, err := read(cmd.Context(), r.Queue, id, at)
		if cli.CodeOf(err) == cli.ExitNotFound {
			return unknownJob(name, id)
		}
		if err := cmp.Or(err, p.print(text.Parts(&at))); err != nil {
			return err
		}
		if follow && !text.HasEnded() {
			if err := out.PrintAll(p.display.Unfinished()); err != nil {
				return err
			}
			continue
		}
		if at.From == 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "job %s is %s, and has no output\n", id, text.State)
		}
		if follow {
			return waited{ID: id, State: text.State}.failure()
		}
		return nil
	}
}

type outputPrinter struct {
	out     *cli.Output
	display joboutput.Display
}

func (p *outputPrinter) print(parts []store.OutputPart) (err error) {
	for _, part := range parts {
		if p.out.JSON {
			err = cmp.Or(err, p.out.PrintJSON(part), p.out.Flush())
			continue
		}
		if part.Restart {
			err = cmp.Or(err, p.out.PrintAll(p.display.End()+"[a new attempt begins]\n"))
		}
		err = cmp.Or(err, p.out.PrintAll(part.Show(&p.display)))
	}
	return err
}
