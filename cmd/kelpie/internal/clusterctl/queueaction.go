package clusterctl

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/jobs"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// "kelpie queues pause", "resume", "limit" and "remove" all work alike: they apply one change to each named queue,
// and print the queue's new state. queueAction does that for all four.
//
// If one of several queues is unknown or refuses the change, the command reports that queue, continues with the
// others, and exits with an error at the end. Any other failure, such as an unreachable Redis, ends the command at
// once.

// queueAction is a subcommand that changes whole queues.
type queueAction struct {
	connect.Connection
	json     bool
	all      bool   // --all: change every queue
	except   string // a queue that --all leaves out
	do       func(o admin.Operator, ctx context.Context, name string) error
	describe func(q queue.QueueInfo) string // words the new state, for output without --json
}

// queueActionView is the JSON of a queue after an action.
type queueActionView struct {
	Queue  string `json:"queue"`
	Paused bool   `json:"paused"`
	Limit  int64  `json:"limit"`
	Active int64  `json:"active"`
	view.Rates
	view.Limits
}

// command adds the help text, the flags and the default body that all queue actions share.
func (a *queueAction) command(cmd *cobra.Command) *cobra.Command {
	cmd.Long += "\n\nThe JSON is an array of {queue, paused, limit, active}, with rate, group_active, group_rate,\ncapacity, dead_limit, retention and declared if they are set, as in \"kelpie queues\"."
	if cmd.RunE == nil {
		cmd.Args, cmd.RunE = cli.NamesNeeded("queue"), a.Run(connect.Write, checkQueueNames, a.run)
	}
	a.AddFlags(cmd)
	cli.JSONFlag(cmd, &a.json, "a JSON array")
	return cmd
}

// commandWithAll is like command, for an action that also accepts --all in place of the names of queues.
func (a *queueAction) commandWithAll(cmd *cobra.Command, usage string) *cobra.Command {
	cmd.Flags().BoolVar(&a.all, "all", false, usage)
	cli.CommandLineOnly(cmd, "all")
	cmd.Args = func(cmd *cobra.Command, names []string) error {
		if !a.all {
			return cli.NamesNeeded("queue")(cmd, names)
		} else if len(names) > 0 {
			return cli.Usagef("%s: --all cannot be used with the name of a queue", cmd.CommandPath())
		}
		return nil
	}
	cmd.RunE = a.Run(connect.Write, checkQueueNames, func(cmd *cobra.Command, c *queue.Client, names []string) (err error) {
		if a.all {
			if names, err = store.Of(c).QueueNames(cmd.Context()); err != nil {
				return a.Explain(err)
			}
			if names = slices.DeleteFunc(names, func(name string) bool { return name == a.except }); len(names) == 0 {
				return cli.NotFoundf("check --redis and --prefix", "there are no queues")
			}
		}
		return a.run(cmd, c, names)
	})
	return a.command(cmd)
}

func (a *queueAction) run(cmd *cobra.Command, c *queue.Client, names []string) error {
	out, errOut := cli.NewOutput(cmd, a.json), cmd.ErrOrStderr()
	out.Strict = true
	l := out.Listing()
	missing, failures := 0, 0
	for _, name := range names {
		q, err := a.one(cmd, c, name)
		switch {
		case errors.Is(err, queue.ErrNoQueue):
			missing++
			fmt.Fprintln(errOut, "kelpie:", jobs.UnknownQueue(name))
		case errors.Is(err, queue.ErrWrongState), errors.Is(err, queue.ErrWrongType):
			failures++
			fmt.Fprintf(errOut, "kelpie: queue %s: %s\n", name, connect.RedisMessage(err))
		case err != nil:
			_ = l.End(errOut, "") // closes the JSON array of the queues changed so far
			return a.Explain(err)
		case a.json:
			_ = l.Add(queueActionView{q.Name, q.Paused, q.Limit, q.Active, view.RatesOf(q), view.LimitsOf(q)}) // End returns the error
		default:
			fmt.Fprintln(errOut, a.describe(q))
		}
	}
	if err := l.End(errOut, ""); err != nil {
		return err
	}
	switch {
	case missing == len(names):
		return cli.Printed(cli.NotFoundf("", "none of the queues is known"))
	case missing+failures > 0:
		return cli.Printed(cli.Failedf("%d of %d queues could not be changed", missing+failures, len(names)))
	}
	return nil
}

// one applies the action to a queue and returns its new state. For a removed queue only Name
// is set.
func (a *queueAction) one(cmd *cobra.Command, c *queue.Client, name string) (queue.QueueInfo, error) {
	if err := a.do(connect.Operator(cmd, c), cmd.Context(), name); err != nil {
		return queue.QueueInfo{}, err
	}
	q, err := c.Queue(cmd.Context(), name)
	if errors.Is(err, queue.ErrNoQueue) {
		return queue.QueueInfo{Name: name}, nil
	}
	return q, err
}

func newQueuesPause() *cobra.Command {
	a := &queueAction{do: admin.Operator.PauseQueue, except: notifier.Queue, describe: func(q queue.QueueInfo) string {
		return "queue " + q.Name + " is paused: nodes take no more jobs, " + cli.FormatCount(q.Active) + " still run"
	}}
	return a.commandWithAll(&cobra.Command{
		Use:   "pause QUEUE...",
		Short: "Stop starting jobs of a queue",
		Long: `Stop starting jobs of a queue, on all nodes. When the command returns no node takes a job
from it any more. Running jobs continue. New jobs are accepted and wait, and so do delayed
jobs that come due. Pausing a paused queue is not an error.

--all pauses the queues that exist now, for example after a backup was restored. It leaves
out the queue of notifications, so that problems are still reported.`,
		Example: `  kelpie queues pause mail
  kelpie queues pause mail reports --json
  kelpie queues pause --all`,
	}, "pause all queues")
}

func newQueuesResume() *cobra.Command {
	a := &queueAction{do: admin.Operator.ResumeQueue, describe: func(q queue.QueueInfo) string {
		return "queue " + q.Name + " goes on: " + cli.CountJobs(q.Waiting, "waiting")
	}}
	return a.commandWithAll(&cobra.Command{
		Use:   "resume QUEUE...",
		Short: "Start jobs of a paused queue again",
		Long: `Start jobs of a paused queue again. Resuming a queue that is not paused is not an error.

--all resumes every queue, also those that others have paused.`,
		Example: "  kelpie queues resume mail\n  kelpie queues resume --all",
	}, "resume all queues")
}

func newQueuesRemove() *cobra.Command {
	a := &queueAction{do: admin.Operator.RemoveQueue, describe: func(q queue.QueueInfo) string {
		return "queue " + q.Name + " is removed"
	}}
	return a.command(&cobra.Command{
		Use:   "remove QUEUE...",
		Short: "Delete an empty queue that no node serves",
		Long: `Delete a queue and its totals. If it holds a job, or a live node serves it or declares its
limits, it is kept, stderr says why, and the exit code is 1. A job that is enqueued at the same
moment is not lost: it creates the queue again.
"kelpie queues purge" empties a queue. Chosen ids, also those of a flow's jobs, still keep it for
10 minutes after their jobs have ended.`,
		Example: `  kelpie queues purge old --state waiting,delayed,dead,completed,cancelled --yes
  kelpie queues remove old`,
	})
}
