// Package jobs implements the commands with which scripts and operators add, inspect and change jobs: "kelpie
// enqueue", "kelpie jobs", "kelpie dead" and "kelpie schedules". They work directly on Redis, so they need no
// running node.
package jobs

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/queue"
)

// Most subcommands of "kelpie jobs" and "kelpie dead" are only declared here, with their help texts and flags,
// because they are variants of two shared implementations. The lists and "show" are implemented in list.go. Cancel,
// remove, retry and purge are implemented in action.go.

// NewJobs returns "kelpie jobs".
func NewJobs() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "jobs",
		Short: "List jobs, show, await, signal, edit, copy, reschedule, cancel, remove or retry them",
		Example: `  kelpie jobs list --queue mail --state delayed
  kelpie jobs show 01920d9e-3a6b-7c1e-9f00-5a1b2c3d4e5f
  kelpie jobs edit --queue mail --kind email.send --set-kind mail.send
  kelpie jobs reschedule 01920d9e-3a6b-7c1e-9f00-5a1b2c3d4e5f --delay 10m
  kelpie jobs cancel 01920d9e-3a6b-7c1e-9f00-5a1b2c3d4e5f
  kelpie jobs remove --queue mail --state dead --since 24h --dry-run`,
	}, newList(), newShow(), newOutput(), newWait(), newSignal(), newEdit(), newCopy(), newReschedule(), newCancel(), newRemove(),
		newRetry("kelpie jobs retry", "Move dead jobs back to waiting with new attempts (same as dead retry)"))
}

// NewDead returns "kelpie dead".
func NewDead() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "dead",
		Short: "Find out why jobs died, retry them or delete them",
		Example: `  kelpie dead summary
  kelpie dead list --queue mail
  kelpie dead retry order-17
  kelpie dead retry --queue mail --reason stalled --since 1h
  kelpie dead purge --until 720h --dry-run`,
	}, newDeadSummary(), newDeadList(), newRetry("kelpie dead retry", "Move dead jobs back to waiting with new attempts"), newDeadPurge())
}

func newList() *cobra.Command {
	l := listFlags{empty: "no such jobs"}
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List jobs by queue and state, or find them by their data",
		Long: `List the jobs of all queues and states, or only some of them. Waiting jobs are in the
order in which they run, or group by group. Delayed ones are sorted by due time, active ones
by how long they run, and ended ones by when they ended. Completed and cancelled jobs are
known only for their retention time. A job that waits for a signal is delayed[signal:NAME].

--payload and --meta find a job by its data. There is no index, so Redis reads every job, in
short steps. --queue and --state save time. Ctrl-C prints the jobs found so far.

The JSON is an array of what "jobs show" prints, without waits_for, error_count, saved values,
signals and interruptions, and with payload_size and payload_start (120 bytes, as text for
people) in place of the payload. A list of any length is written as it is read.`,
		Example: `  kelpie jobs list --queue mail --state waiting,delayed
  kelpie jobs list --payload 4711
  kelpie jobs list --meta tenant=acme --state dead
  kelpie jobs list --state active
  kelpie jobs list --queue images --group tenant-17
  kelpie jobs list --kind email.send --since 1h
  kelpie jobs list --state dead --json | jq -r '.[].id'`,
		Args: cli.ExactArgs(0, ""),
		RunE: l.Run(connect.Read, l.filter.check, l.list),
	}
	l.flags(cmd)
	cmd.Flags().Var(cli.ListFlag(&l.states, "STATES", "", parseState), "state",
		"only these states: waiting, delayed, active, completed, dead, cancelled (default: all states)")
	return cmd
}

func newDeadList() *cobra.Command {
	l := listFlags{states: []queue.State{queue.Dead}, empty: "no dead jobs"}
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List dead jobs and their last errors, oldest first",
		Long: `List the jobs that will not run again: all attempts failed, the handler refused the job,
or its payload could not be decoded. They stay until you retry or purge them. Only a queue
with a limit ("kelpie queues limit --dead") drops the oldest ones.

The JSON is an array like that of "kelpie jobs list".`,
		Example: `  kelpie dead list --since 1h
  kelpie dead list --queue mail --reason timeout,stalled
  kelpie dead list --queue mail --json | jq -r '.[] | [.id, .errors[0].error] | @tsv'`,
		Args: cli.ExactArgs(0, ""),
		RunE: l.Run(connect.Read, l.filter.check, l.list),
	}
	l.flags(cmd)
	return cmd
}

func newDeadSummary() *cobra.Command {
	var l listFlags
	cmd := &cobra.Command{
		Use:   "summary",
		Short: "Count dead jobs by cause, with the command that retries each group",
		Long: `Count the dead jobs by cause. Jobs of one kind have the same cause if their last errors
differ only in numbers, ids, times, addresses and quoted words, which are shown as #. Of a
longer error the first line counts, and the exception of a stack trace. The largest group
comes first. At most 200 groups are listed, and stderr says how many more there are.

CAUSE is a code that does not change. --cause CODE selects the jobs of a group in
"dead list", "dead retry", "dead purge" and in the commands of "kelpie jobs".

The JSON is an array of {cause, queue, kind, error, jobs, first_at, last_at, retry}.`,
		Example: `  kelpie dead summary
  kelpie dead summary --queue mail --since 1h
  kelpie dead summary --json | jq -r '.[0].cause'`,
		Args: cli.ExactArgs(0, ""),
		RunE: l.Run(connect.Read, l.filter.check, l.summarize),
	}
	l.flags(cmd)
	cmd.Flags().Lookup("limit").Usage = "at most N groups (default 200)"
	return cmd
}

func newShow() *cobra.Command {
	var j jobFlags
	cmd := &cobra.Command{
		Use:   "show ID",
		Short: "Show one job with its payload, progress, saved values, result and errors",
		Long: `Show one job. Without --queue all queues are searched for it.

The JSON is one object: id, kind, queue, state, attempts, failures, stalls,
max_attempts, priority, timeout, retention, enqueued_at, due_at, session, fence (both while
it is active), node, started_at (of the current or last attempt), finished_at (RFC 3339 with milliseconds,
or null), waits_for, error_count, payload (byte for byte, if it is JSON) or
payload_base64, errors[]{attempt, at, node, reason, error, worker} (newest first, at most 10).
If the job has them: meta{KEY: value}, flow, step, group, order, held_back (how its group or a rate holds it back), worker
(the pull worker that runs it), result or result_base64, progress{percent, text}, log[],
saved{NAME: value}, signals{NAME: value, or null after a timeout}, open_waits{NAME: deadline},
signal (the name that it waits for) and interruptions[] (by stops; like errors).

waits_for says why the job does not run yet: time (its due time), signal (see "kelpie jobs
signal"), handler (no node of its queue has one for its kind), node (none serves its queue),
resume (its queue is paused), limit (of its queue), group (see held_back), breaker (a circuit
breaker pauses its kind, or a node or worker leaves this job to others after a failure),
suspect (it ran when two nodes died, and few such jobs run at a time), turn (the retries of a
handler of many jobs take turns), worker (all are busy), or "" for a job that runs or has ended.
wait{job, for, since, stuck, advice} says it for people: since when, whether the job is stuck
(docs/troubleshoot/stuck.md), and what helps.`,
		Example: `  kelpie jobs show 01920d9e-3a6b-7c1e-9f00-5a1b2c3d4e5f
  kelpie jobs show order-17 --queue mail --json | jq .payload`,
		Args: cli.ExactArgs(1, "the id of a job"),
		RunE: j.Run(connect.Read, checkIDs, j.show),
	}
	j.flags(cmd)
	return cmd
}

func newCancel() *cobra.Command {
	a := &actionFlags{action: admin.Cancel, past: "cancelled", allowed: admin.Cancel.States}
	cmd := &cobra.Command{
		Use:   "cancel (ID... | --file PATH | FILTER | --all)",
		Short: "Cancel jobs, running ones too",
		Long: `Cancel jobs. A waiting or delayed job ends at once. The handler of an active job is told
to stop: its context ends within a second. Whatever it returns then, the job ends as
cancelled and is not tried again. A job that has ended cannot be cancelled (exit 1).

` + actionHelp + "\n\n" + actionJSONHelp + `
The state of a cancelled job is cancelled, or active if its handler was told to stop.`,
		Example: `  kelpie jobs cancel order-17
  kelpie jobs cancel --queue mail --kind newsletter.send --dry-run
  kelpie jobs cancel --queue mail --kind newsletter.send --state waiting,delayed --yes`,
		RunE: cli.Run(a.run),
	}
	a.flags(cmd)
	a.stateFlag(cmd)
	return cmd
}

func newRemove() *cobra.Command {
	var force bool
	a := &actionFlags{action: admin.Remove, past: "removed", allowed: queue.States}
	a.checkMore = func() error {
		switch {
		case force:
			a.action = admin.ForceRemove
		case slices.Contains(a.states, queue.Active):
			return cli.WithHint("\"kelpie jobs cancel\" lets their handlers stop first",
				cli.Usagef("--state active: --force is missing; it takes jobs from handlers that run"))
		}
		return nil
	}
	cmd := &cobra.Command{
		Use:   "remove (ID... | --file PATH | FILTER | --all)",
		Short: "Delete jobs from Redis",
		Long: `Delete jobs and all that is known of them from Redis, in any state. This cannot be
undone. An active job is deleted only with --force: its handler runs on, and its result is
ignored. "kelpie jobs cancel" lets the handler stop first.

` + actionHelp + "\n\n" + actionJSONHelp + `
The state of a removed job is the one that it had.`,
		Example: `  kelpie jobs remove order-17 order-18
  kelpie jobs remove --queue mail --state dead --error 'no such user' --dry-run
  kelpie jobs list --queue mail --json | jq -r '.[].id' | kelpie jobs remove --queue mail --file - --yes`,
		RunE: cli.Run(a.run),
	}
	a.flags(cmd)
	a.stateFlag(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "delete active jobs too, while their handlers run")
	cli.CommandLineOnly(cmd, "force")
	return cmd
}

// newRetry returns the command that is both "jobs retry" and "dead retry".
func newRetry(path, short string) *cobra.Command {
	var o queue.RetryOptions
	a := &actionFlags{action: admin.Retry, past: "moved to waiting"}
	a.checkMore = func() error {
		if a.action = admin.RetryWith(o); o.Over > 0 {
			a.past = "retried over " + jobdata.FormatDuration(o.Over)
		}
		return nil
	}
	cmd := &cobra.Command{
		Use:   "retry (ID... | --file PATH | FILTER | --all)",
		Short: short,
		Long: `Move dead jobs back to waiting. They get all their attempts again, and keep their errors.
A job in another state cannot be retried (exit 1). A job that died with the reason "stalled"
may still have done its work, so check that first.

If you retry only one job, it is kept for at least an hour after its end, so that
"kelpie jobs show" tells you how it ended.

A job goes on with the values that it has saved, and with its signals. --from-start deletes
both, so all its work is done again. That cannot be undone.

A job that undoes the work of a flow ("when: failed") does not run if that work is retried too,
or has completed since. It runs only if the work fails again.

Many jobs at once can flood a service, and new jobs wait behind them. With --over they are
delayed, and become due one by one in the order in which they died, or in that of their ids.
A filter spreads the jobs of each queue over the whole time. The head of a strict group
still runs before the others of its group, so these wait for it. A job that would expire
before it is due stays dead. --priority below 5 lets new jobs go first.

` + actionHelp + "\n\n" + actionJSONHelp,
		Example: "  " + path + ` order-17 order-18
  ` + path + ` export-9 --from-start
  ` + path + ` --queue mail --error 'connection refused' --since 2h
  ` + path + ` --queue mail --all --over 2h --priority 1 --yes`,
		RunE: cli.Run(a.run),
	}
	a.flags(cmd)
	cmd.Flags().Var(cli.DurationFlag(&o.Over, ""), "over", "spread the due times evenly over this time, such as 2h (default: all at once)")
	cmd.Flags().Var(cli.IntFlag(&o.Priority, checkPriority), "priority", "give the jobs this priority: 0 to 9, higher runs first (default: they keep theirs)")
	cmd.Flags().BoolVar(&o.FromStart, "from-start", false, "delete the saved values and signals of the jobs (default: they go on where they were)")
	cli.CommandLineOnly(cmd, "over", "priority", "from-start")
	return cmd
}

func checkPriority(n int64) error {
	if n < 0 || n > 9 {
		return errors.New("must be 0 to 9")
	}
	return nil
}

const purgeHelp = `This cannot be undone. Jobs that arrive while it works are kept. The jobs are counted
first, and you are asked to confirm. Without a terminal --yes is needed. --dry-run only
counts. After Ctrl-C the current batch is finished, and the same command continues with
the rest.

The JSON is one object: action, done, states (jobs from each state), failed, left (if
jobs were named as left out), complete (false if it was cut short). With --dry-run it is an
array of {queue, state, jobs}`

// newPurge returns an action that removes jobs of some states, and needs neither ids nor a filter.
func newPurge(states ...queue.State) *actionFlags {
	a := &actionFlags{action: admin.Remove, past: "removed", all: true}
	a.action.States = states
	return a
}

func newDeadPurge() *cobra.Command {
	a := newPurge(queue.Dead)
	cmd := &cobra.Command{
		Use:   "purge",
		Short: "Delete dead jobs",
		Long:  "Delete all dead jobs, or those that match --queue and a filter.\n\n" + purgeHelp + ",\nwith --ids an array of {id, queue}.",
		Example: `  kelpie dead purge --queue mail
  kelpie dead purge --until 720h --yes
  kelpie dead purge --kind newsletter.send --reason refused --dry-run`,
		Args: cli.ExactArgs(0, ""),
		RunE: cli.Run(a.run),
	}
	a.AddFlags(cmd)
	cmd.Flags().VarP(cli.NameFlag(&a.queue, "queue", ""), "queue", "q", "only jobs of this queue (default: all queues)")
	a.filter.flags(cmd)
	cmd.Flags().BoolVar(&a.ids, "ids", false, "print the ids of all jobs that were deleted")
	a.confirm.Flags(cmd)
	cli.JSONFlag(cmd, &a.json, "JSON")
	return cmd
}

// NewQueuesPurge returns "kelpie queues purge".
func NewQueuesPurge() *cobra.Command {
	a := newPurge(queue.Waiting, queue.Delayed)
	a.allowed = []queue.State{queue.Waiting, queue.Delayed, queue.Dead, queue.Completed, queue.Cancelled}
	cmd := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "Delete the waiting and delayed jobs of a queue",
		Long: `Delete all waiting and delayed jobs of a queue, or its jobs in the states of --state.
Active jobs run on. "kelpie jobs remove" can select jobs by kind, error and time.

` + purgeHelp + ".",
		Example: `  kelpie queues purge mail
  kelpie queues purge mail --state delayed --yes`,
		Args: cli.ExactArgs(1, "a queue"),
		RunE: cli.Run(func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckNames("queue", args); err != nil {
				return err
			}
			a.queue = args[0]
			return a.run(cmd, nil)
		}),
	}
	a.AddFlags(cmd)
	a.stateFlag(cmd)
	a.confirm.Flags(cmd)
	cli.JSONFlag(cmd, &a.json, "JSON")
	return cmd
}
