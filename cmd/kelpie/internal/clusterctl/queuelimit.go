package clusterctl

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/admin"
	"github.com/kelpiehq/kelpie/internal/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/view"
	"github.com/kelpiehq/kelpie/queue"
)

const rateHelp = `A rate is like 50/s, 100/m, 5/10s or 100/m,burst=20. It counts the attempts that start, also
retries. The burst is how many may start at once: by default 1 plus the jobs of 100 ms.`

// rateFlag is an optional rate: *v stays nil unless the flag is set.
func rateFlag(v **queue.Rate) *cli.Value[*queue.Rate] {
	return cli.ValueFlag(v, "RATE", "", func(s string) (*queue.Rate, error) {
		r, err := input.Rate(s)
		return &r, err
	})
}

func activeFlag(v **int) *cli.Value[*int] { return cli.IntFlag(v, cli.Between(0, store.MaxActive)) }

// queueLimits are the new values of "kelpie queues limit".
type queueLimits struct{ admin.QueueLimits }

func newQueuesLimit() *cobra.Command {
	var l queueLimits
	a := &queueAction{do: l.set, describe: describeLimits}
	cmd := a.command(&cobra.Command{
		Use:   "limit QUEUE [N]",
		Short: "Limit how many jobs of a queue run at a time or start in a time, over all nodes",
		Long: `Limit how many jobs of a queue run at a time (N), or how fast they start (--rate), over all
nodes together. --group-active and --group-rate do the same for each group of the queue. 0
removes a limit, and a limit that you do not name stays. Jobs that run already continue.

` + rateHelp + `

For the limits of one group see "kelpie groups limit", and for those of one node its --queue-max.`,
		Example: `  kelpie queues limit mail 5
  kelpie queues limit mail 0
  kelpie queues limit mail --rate 100/m
  kelpie queues limit images --group-active 10 --group-rate 50/s`,
		Args: cli.ArgsBetween(1, 2, "a queue or its limit"),
		RunE: a.Run(connect.Write, l.read, func(cmd *cobra.Command, c *queue.Client, args []string) error {
			if l.Rate != nil || l.Groups != (queue.GroupLimit{}) {
				defer connect.WarnOfNodesWithoutGroups(cmd, c, args[0])
			}
			return a.run(cmd, c, args[:1])
		}),
	})
	fs := cmd.Flags()
	fs.Var(rateFlag(&l.Rate), "rate", "how fast jobs of the queue may start, such as 50/s")
	fs.Var(activeFlag(&l.Groups.Active), "group-active", "how many jobs of each group may run at a time")
	fs.Var(rateFlag(&l.Groups.Rate), "group-rate", "how fast jobs of each group may start")
	cli.CommandLineOnly(cmd, "rate", "group-active", "group-rate")
	return cmd
}

func (l *queueLimits) read(cmd *cobra.Command, args []string) error {
	if len(args) == 2 {
		n, err := strconv.Atoi(args[1])
		if err != nil || n < 0 || n > queue.MaxLimit {
			err = cli.Usagef("limit %q: must be 0 to %d; 0 is none", cli.Clip(args[1]), queue.MaxLimit)
			if strings.Contains(args[1], "/") {
				return cli.WithHint("for a rate use --rate", err)
			}
			return err
		}
		l.Active = &n
	}
	if *l == (queueLimits{}) {
		return cli.WithHint("give N, --rate, --group-active or --group-rate", cli.Usagef("%s: a queue or its limit is missing", cmd.CommandPath()))
	}
	return cli.CheckNames("queue", args[:1])
}

func (l *queueLimits) set(o admin.Operator, ctx context.Context, name string) error {
	return o.LimitQueue(ctx, name, l.QueueLimits)
}

func describeLimits(q queue.QueueInfo) string {
	text := "queue " + q.Name + " has at most " + cli.CountJobs(q.Limit, "active") + " at a time: " + cli.FormatCount(q.Active) + " now"
	switch {
	case q.Limit > 0:
	case view.RatesOf(q) == view.Rates{}:
		text = "queue " + q.Name + " has no limit: " + cli.CountJobs(q.Active, "") + " active now"
	default:
		text = "queue " + q.Name + " has no limit of active jobs: " + cli.FormatCount(q.Active) + " now"
	}
	if q.Rate.Jobs > 0 {
		text += fmt.Sprint("\nits jobs start at a rate of at most ", q.Rate)
	}
	if q.GroupActive > 0 || q.GroupRate.Jobs > 0 {
		text += "\nby default each group has " + limitWords(q.GroupActive, q.GroupRate)
	}
	return text
}

// limitWords describes the limits of a group.
func limitWords(active int64, r queue.Rate) string {
	var parts []string
	if active > 0 {
		parts = append(parts, "at most "+cli.CountJobs(active, "active"))
	}
	if r.Jobs > 0 {
		parts = append(parts, "a rate of at most "+r.String())
	}
	if parts == nil {
		return "no limit"
	}
	return cli.JoinWords(parts, "and")
}
