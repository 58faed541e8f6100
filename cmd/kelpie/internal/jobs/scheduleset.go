package jobs

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/queue"
)

// "kelpie schedules set" creates or replaces a schedule, and "kelpie schedules next" tries out a cron expression
// without Redis. Both print the next ticks, so that the user sees at once whether the expression means what was
// intended. The flags of "set" also define the settings of a schedule in a node's configuration file (see
// ScheduleFlags).

const cronHelp = `An expression has five fields: minute, hour, day, month and weekday. With six fields, seconds
come first. A field is *, a number, a name (JAN, MON), a list (1,15), a range (MON-FRI) or a step
(*/10). The day L is the last of the month, and the weekday FRI#3 is its third Friday. Short forms
are @hourly, @daily, @weekly, @monthly, @yearly and "@every 15s". Put the expression in quotes.

When the clocks change, an expression with a fixed hour runs once on that day. One with * as
its hour runs in every hour that the day has.`

const zoneHelp = "time `ZONE` of the expression, such as Europe/Berlin"

// scheduleFlags are the flags of one schedule.
type scheduleFlags struct {
	enqueueFlags
	schedule queue.Schedule
}

// ScheduleFlags returns the flags of one schedule, and a function that builds the schedule from their values.
// Package config reads the schedules of a configuration file with it, so that the file and "kelpie schedules set"
// accept the same settings.
func ScheduleFlags() (*pflag.FlagSet, func(name string, payload []byte) (queue.Schedule, error)) {
	f := &scheduleFlags{}
	return f.flags(), f.build
}

func (f *scheduleFlags) flags() *pflag.FlagSet {
	s, fs := &f.schedule, pflag.NewFlagSet("", pflag.ContinueOnError)
	fs.StringVar(&s.Cron, "cron", "", "when to run, an `EXPRESSION` such as '30 2 * * *' or '@every 15s'")
	fs.StringVar(&s.Zone, "zone", "UTC", zoneHelp)
	fs.StringVar((*string)(&s.Missed), "missed", "once", "`POLICY` for ticks that are more than 10s late: once runs the latest, skip none, all the last 100")
	fs.StringVar((*string)(&s.Overlap), "overlap", "allow", "`POLICY` while the previous job has not ended: allow another job, skip the tick, or replace that job")
	fs.Var(cli.ValueFlag(&s.Expect, "DURATION|auto|off", "", input.Expect), "expect",
		"report the schedule as late if no run has completed this long after a tick; auto: a run must start within an hour, and complete within a day")
	addJobFlags(fs, input.InSchedule, &f.request)
	return fs
}

// build returns the schedule that the flags describe.
func (f *scheduleFlags) build(name string, payload []byte) (queue.Schedule, error) {
	s := f.schedule
	s.Name, s.Job = name, f.request
	s.Job.Payload = payload
	if err := s.Check(); err != nil {
		return s, err
	}
	if err := input.PrepareWebhook(&s.Job); err != nil { // refuse a bad webhook, because it would fail at every tick
		return s, cli.BadDataf("schedule %s: %w", name, err)
	}
	return s, nil
}

// quotedArgs accepts from one to most arguments. If there are more, the shell has probably split a cron expression
// at its spaces, so the error advises quotes.
func quotedArgs(most int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > most {
			return cli.WithHint("put the expression in quotes: '30 2 * * *'", cli.MaxArgs(most)(cmd, args))
		}
		return cli.ExactArgs(max(len(args), 1), what)(cmd, args)
	}
}

func newScheduleSet() *cobra.Command {
	f := &scheduleFlags{}
	cmd := &cobra.Command{
		Use:   "set NAME --cron EXPRESSION --kind KIND [PAYLOAD]",
		Short: "Create or replace a schedule",
		Long: `Create a schedule, or replace all settings of an existing one, and print its next five ticks.
Setting the same schedule again changes nothing. A paused schedule stays paused. The JSON is
that of "kelpie schedules show".

` + cronHelp,
		Example: `  kelpie schedules set nightly --cron '30 2 * * *' --zone Europe/Berlin --kind report '{"name":"daily"}'
  kelpie schedules set poll --cron '@every 15s' --kind poll --overlap skip --missed skip`,
		Args: quotedArgs(2, "the name of the schedule"),
		RunE: f.Run(connect.Write, f.readSchedule, f.set),
	}
	f.AddFlags(cmd)
	cmd.Flags().AddFlagSet(f.flags())
	cmd.Flags().StringVar(&f.payloadFile, "payload-file", "", "`PATH` of the payload; - is stdin")
	cli.JSONFlag(cmd, &f.json, "a JSON object")
	return cmd
}

func (f *scheduleFlags) readSchedule(cmd *cobra.Command, args []string) (err error) {
	if f.schedule.Cron == "" {
		return cli.Usagef("--cron is missing: it says when to run, such as '30 2 * * *' or '@every 15s'")
	}
	if err := f.check(cmd, args[1:]); err != nil {
		return err
	}
	if err := f.payload(cmd, args[1:]); err != nil {
		return err
	}
	f.schedule, err = f.build(args[0], f.request.Payload)
	return err
}

func (f *scheduleFlags) set(cmd *cobra.Command, c *queue.Client, _ []string) error {
	ctx, errOut := cmd.Context(), cmd.ErrOrStderr()
	if err := connect.Operator(cmd, c).SetSchedule(ctx, f.schedule); err != nil {
		return f.Explain(err)
	}
	s, err := c.Schedule(ctx, f.schedule.Name)
	if err != nil {
		return cli.WithHint("the schedule is set", f.Explain(err))
	}
	switch out := cli.NewOutput(cmd, f.json); {
	case f.json:
		err = out.Result(view.ScheduleDetailOf(s, ""), "")
	case s.Paused:
		fmt.Fprintf(errOut, "schedule %s is set, and stays paused\n", s.Name)
	default:
		fmt.Fprintf(errOut, "schedule %s is set; its next ticks:\n", s.Name)
		err = printTicks(out, s.Upcoming)
	}
	warnOfBrokenJSON(errOut, f.schedule.Job.Payload)
	warnOfSync(cmd, s)
	warnAboutSchedules(cmd, c, s)
	return err
}

func printTicks(out *cli.Output, ticks []time.Time) error {
	lines := cli.Map(ticks, view.FormatTick)
	return out.Result(lines, strings.Join(lines, "\n"))
}

func newScheduleNext() *cobra.Command {
	var s queue.Schedule
	var asJSON bool
	from, count := time.Now(), new(5)
	cmd := &cobra.Command{
		Use:   "next EXPRESSION",
		Short: "Print the next ticks of a cron expression",
		Long:  "Print the next ticks of a cron expression, one RFC 3339 time a line. It needs no Redis.\n\n" + cronHelp,
		Example: `  kelpie schedules next '0 9 * * MON-FRI' --zone America/New_York
  kelpie schedules next '30 2 * * *' --zone Europe/Berlin --from 2027-03-27T00:00:00Z --count 3`,
		Args: quotedArgs(1, "the expression"),
		RunE: cli.Run(func(cmd *cobra.Command, args []string) error {
			s.Cron = args[0]
			ticks, err := s.Next(from, *count)
			if err != nil && jobdata.CheckName("schedule", s.Cron) == nil {
				return cli.WithHint(`"kelpie schedules show `+s.Cron+`" prints the next ticks of a stored schedule`, err)
			} else if err != nil {
				return err
			}
			if warning := cron.Warning(s.Cron); warning != "" {
				fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
			}
			return printTicks(cli.NewOutput(cmd, asJSON), ticks)
		}),
	}
	cmd.Flags().StringVar(&s.Zone, "zone", "UTC", zoneHelp)
	cmd.Flags().Var(cli.IntFlag(&count, cli.Between(1, 100_000)), "count", "number of ticks (default 5)")
	cmd.Flags().Var(cli.TimeFlag(&from), "from", "print the ticks after this time, such as 2027-01-31T08:30:00Z (default: the present time)")
	cli.JSONFlag(cmd, &asJSON, "a JSON array of times")
	return cmd
}
