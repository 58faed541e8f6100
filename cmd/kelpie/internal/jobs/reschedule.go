package jobs

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// After an outage, many jobs may be waiting out a long backoff although they could succeed at once. "kelpie jobs
// reschedule" lets an operator change when jobs are due: immediately, at a given time, or spread over a period so
// that they do not flood a service.
//
// For a single id, the command prints the new due time. For several ids or a filter, it works like the other
// actions (see action.go).

const rescheduleHelp = `Change the due time of waiting or delayed jobs, by the clock of Redis. --delay 0 runs them now,
such as the retries of --failed yes after an outage. --over spreads the due times from then
on, in the order that the jobs had. A filter takes only delayed jobs, unless --state says
otherwise, and spreads the jobs of each queue over the whole time. A job that is active or has
ended cannot be rescheduled (exit 1).

The deadline of a wait for a signal stays. A job that runs earlier finds no signal and
waits again. "kelpie jobs signal" ends the wait.

With one id the command prints the new due time, and warns if that has passed or if the job
waits for a signal. Its JSON is then one object: id, queue, due_at, warning.

` + actionHelp + "\n\n" + actionJSONHelp

// rescheduleFlags are the command line of "kelpie jobs reschedule".
type rescheduleFlags struct {
	actionFlags
	delay, over time.Duration
	at          time.Time
}

func newReschedule() *cobra.Command {
	j := &rescheduleFlags{actionFlags: actionFlags{past: "rescheduled", allowed: []queue.State{queue.Waiting, queue.Delayed}}}
	delay, at := cli.DurationFlag(&j.delay, ""), cli.TimeFlag(&j.at)
	cmd := &cobra.Command{
		Use:   "reschedule (ID... | --file PATH | FILTER | --all) (--delay DURATION | --at TIME | --over DURATION)",
		Short: "Run delayed jobs now, or change when jobs are due",
		Long:  rescheduleHelp,
		Example: `  kelpie jobs reschedule order-17 --delay 10m
  kelpie jobs reschedule order-17 --at 2027-01-31T08:30:00.250Z
  kelpie jobs reschedule --queue hooks --failed yes --delay 0
  kelpie jobs reschedule --queue hooks --error 'connection refused' --over 10m --yes`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !delay.Given && !at.Given && j.over == 0 {
				return cli.Usagef("the new due time is missing: give --delay or --at; --delay 0 is now")
			}
			if len(args) == 1 && !j.hasFlagsOfMany(cmd) {
				return j.Run(connect.Write, checkIDs, j.one)(cmd, args)
			}
			if j.action = admin.RescheduleWith(j.delay, j.at, j.over); len(j.states) == 0 {
				j.states = []queue.State{queue.Delayed}
			}
			return cli.Run(j.run)(cmd, args)
		},
	}
	j.flags(cmd)
	j.action.States = []queue.State{queue.Delayed} // so that the help of --state shows the right default
	j.stateFlag(cmd)
	cmd.Flags().Var(delay, "delay", "due that long from now, such as 90s or 1h30m; 0 is at once")
	cmd.Flags().Var(at, "at", "due at that time, such as 2027-01-31T08:30:00.250Z")
	cmd.Flags().Var(cli.DurationFlag(&j.over, ""), "over", "spread the due times evenly over this time, such as 10m (default: all at once)")
	cli.CommandLineOnly(cmd, "over")
	cli.Exclusive(cmd, "delay", "at")
	return cmd
}

func (j *rescheduleFlags) hasFlagsOfMany(cmd *cobra.Command) bool {
	return j.confirm.DryRun || j.filter.given(cmd) || slices.ContainsFunc([]string{"file", "all", "limit", "state"}, cmd.Flags().Changed)
}

// one reschedules a job by its id, and prints its due time.
func (j *rescheduleFlags) one(cmd *cobra.Command, c *queue.Client, args []string) error {
	id := args[0]
	r, err := findJob(cmd.Context(), c, j.queue, id)
	if err != nil {
		return j.Explain(err)
	}
	due, err := connect.Operator(cmd, c).Reschedule(cmd.Context(), r.Queue, id, j.delay, j.at)
	if errors.Is(err, queue.ErrNoJob) {
		return unknownJob(r.Queue, id)
	}
	if err != nil {
		return j.Explain(err)
	}
	if ago := time.Since(j.at); !j.at.IsZero() && ago > maxClockSkew && !oneStream(cmd) {
		warnOfPast(cmd.ErrOrStderr(), ago)
	}
	v := view.Due{ID: id, Queue: r.Queue, DueAt: cli.JSONTime(due), Warning: view.WaitWarning(r)}
	if v.Warning != "" && !j.json {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", cli.OneLine(v.Warning))
	}
	return cli.NewOutput(cmd, j.json).Result(v, v.DueAt.String())
}
