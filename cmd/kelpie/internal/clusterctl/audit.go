package clusterctl

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

type auditFlags struct {
	connect.Connection
	queue string
	limit int
	json  bool
}

// NewAudit returns the command "kelpie audit". An operator runs it to learn who changed something, for example who
// paused a queue or removed a job. The command reads the whole audit log from Redis and filters it here, which is
// cheap because the log keeps only the newest entries.
func NewAudit() *cobra.Command {
	var f auditFlags
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Show who changed jobs, queues, groups, flows, nodes and schedules",
		Long: `Show the audit log, the newest entry first. It has the last 1000 actions of operators, from
the command line, the HTTP API and the dashboard, and the last 1000 of applications and nodes.
Enqueues are not in it, nor are actions of Go programs.

WHO is the name of a token, USER via TOKEN behind a single sign-on, cli:USER@HOST, or http-open
for a caller without a token.
It is node:NAME for a change of the schedules or limits that a node declares.

The JSON is an array of {at, who, action, queue, target, jobs, detail}, with kind and job
for an action on one job or schedule.`,
		Example: "  kelpie audit\n  kelpie audit --queue mail --limit 5 --json",
		Args:    cli.ExactArgs(0, ""),
		RunE:    f.Run(connect.Read, f.check, f.list),
	}
	f.AddFlags(cmd)
	cmd.Flags().VarP(cli.NameFlag(&f.queue, "queue", ""), "queue", "q", "only entries of this queue")
	cmd.Flags().IntVar(&f.limit, "limit", 100, "at most `N` entries; 0 is all")
	cli.JSONFlag(cmd, &f.json, "a JSON array")
	return cmd
}

func (f *auditFlags) check(*cobra.Command, []string) error {
	if f.limit < 0 {
		return cli.Usagef("--limit %d: must be 0 or more", f.limit)
	}
	return nil
}

func (f *auditFlags) list(cmd *cobra.Command, c *queue.Client, _ []string) error {
	entries, err := store.Of(c).AuditLog(cmd.Context(), store.MaxAuditEntries)
	if err != nil {
		return f.Explain(err)
	}
	l := cli.NewOutput(cmd, f.json).Listing("TIME", "WHO", "ACTION", "QUEUE", "TARGET", "JOBS", "DETAIL")
	for _, a := range cli.Map(entries, view.AuditEntryOf) {
		if f.queue != "" && a.Queue != f.queue || f.limit > 0 && l.N == f.limit {
			continue
		}
		jobs := ""
		if a.Jobs > 0 {
			jobs = strconv.Itoa(a.Jobs)
		}
		_ = l.Add(a, a.At.String(), a.Who, a.Action, a.Queue, a.Target, jobs, detailOf(a)) // End returns the error
	}
	return l.End(cmd.ErrOrStderr(), "no entries in the audit log")
}

// detailOf returns the text of the last column, DETAIL, with the kind of the job appended. The kind gets no column
// of its own, so that scripts find the other columns at the same positions.
func detailOf(a view.Act) string {
	kind := "kind " + a.Kind
	if a.Kind == "" || a.Detail == kind {
		return a.Detail
	}
	return strings.TrimPrefix(a.Detail+", "+kind, ", ")
}
