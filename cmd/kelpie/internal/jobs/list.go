package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// These commands read jobs for an operator who is looking for a cause. "kelpie jobs list" and "dead list" print the
// jobs that match a filter, "dead summary" groups dead jobs by their error, and "jobs show" prints one job.
// commands.go declares the commands, and view.go formats the jobs.
//
// Operators often need these commands while something is broken. So if one queue cannot be read, the lists still
// show the other queues, and report the error at the end.

type listFlags struct {
	connect.Connection
	queue  string
	states []queue.State
	filter filter
	json   bool
	empty  string // message for an empty list

	withUnkept bool // the list has --state and no filter, so it includes ended jobs of which only the id is kept
}

func (l *listFlags) flags(cmd *cobra.Command) {
	l.AddFlags(cmd)
	cmd.Flags().VarP(cli.NameFlag(&l.queue, "queue", ""), "queue", "q", "only this queue (default: all queues)")
	l.filter.flags(cmd)
	cli.JSONFlag(cmd, &l.json, "a JSON array")
}

func parseState(s string) (queue.State, error) {
	if !slices.Contains(queue.States, queue.State(s)) {
		return "", fmt.Errorf("must be one of %s", strings.Join(StateNames(queue.States), ", "))
	}
	return queue.State(s), nil
}

// resolve returns the queues and the filter that the flags select.
func (l *listFlags) resolve(ctx context.Context, c *queue.Client) (queues []string, f queue.Filter, err error) {
	if queues, err = selectQueues(ctx, c, l.queue); err != nil {
		return nil, f, l.Explain(err)
	}
	f, err = l.filter.resolve(ctx, &l.Connection, c)
	return queues, f, err
}

func (l *listFlags) list(cmd *cobra.Command, c *queue.Client, _ []string) error {
	ctx := cmd.Context()
	queues, f, err := l.resolve(ctx, c)
	if err != nil {
		return err
	}
	l.withUnkept = len(l.states) > 0 && l.filter.selection().FullWords() == ""
	if len(l.states) == 0 {
		l.states = queue.States
	}
	columns, row := jobColumns, jobRow
	if slices.Contains(l.states, queue.Active) {
		now, ahead, err := store.Of(c).Clocks(ctx)
		if err != nil {
			return l.Explain(err)
		}
		columns, row = activeColumns, func(r queue.Record) []string { return activeRow(r, now.Add(ahead(r.Queue))) }
	}
	out := cli.NewOutput(cmd, l.json)
	list := out.Listing(columns...)
	queues, away := store.Of(c).Reachable(ctx, queues)
	broken := []error{l.Explain(away)}
	searches, bar := l.filter.selection().Searches(), cli.ProgressBar{}
	if !l.json || !out.Screen { // a bar would garble JSON on the same screen, which is not written in whole lines
		f, bar = l.filter.searchBar(ctx, cmd, c, f, queues, l.states...)
	}
	if searches {
		l.empty += searchHint
	}
	for r, err := range l.jobs(ctx, c, queues, f) {
		bar.Clear()
		if errors.Is(err, queue.ErrWrongType) { // other queues can still be read
			broken = append(broken, err)
			continue
		}
		if err != nil && searches { // the hits so far may be all that the operator needs
			return list.EndPartial(l.Explain(cmp.Or(context.Cause(ctx), err)), cmd.ErrOrStderr(), "")
		}
		if err != nil {
			_ = out.Flush()
			return l.Explain(err)
		}
		if err := list.Add(view.JobItemOf(r), row(r)...); err != nil {
			return err
		}
		if list.N == f.Limit {
			break
		}
	}
	bar.Clear()
	return list.EndPartial(errors.Join(broken...), cmd.ErrOrStderr(), l.empty)
}

// jobs yields the jobs that match a filter, queue by queue and state by state. If only active jobs are listed, it
// sorts them across all queues, so that the job that has run longest comes first.
func (l *listFlags) jobs(ctx context.Context, c *queue.Client, queues []string, f queue.Filter) iter.Seq2[queue.Record, error] {
	return func(yield func(queue.Record, error) bool) {
		var active []queue.Record
		onlyActive := slices.Equal(l.states, []queue.State{queue.Active})
		for _, q := range queues {
			for r, err := range l.jobsOf(ctx, c, q, f) {
				switch {
				case err == nil && onlyActive:
					active = append(active, r)
				case !yield(r, err):
					return
				}
			}
		}
		slices.SortFunc(active, func(a, b queue.Record) int { return cmp.Compare(a.Fence, b.Fence) })
		for _, r := range active {
			if !yield(r, nil) {
				return
			}
		}
	}
}

// selectQueues returns the named queue, which must exist, or all queues if name is empty.
func selectQueues(ctx context.Context, c *queue.Client, name string) ([]string, error) {
	names, err := c.QueueNames(ctx)
	if err != nil || name == "" {
		return names, err
	}
	if !slices.Contains(names, name) {
		return nil, UnknownQueue(name)
	}
	return []string{name}, nil
}

// UnknownQueue returns the error for a queue that does not exist.
func UnknownQueue(name string) error {
	return cli.NotFoundf(`"kelpie queues" lists them`, "no such queue: %s", name)
}

// summarize implements "kelpie dead summary". It prints one row for each group of dead jobs that have the same
// cause.
func (l *listFlags) summarize(cmd *cobra.Command, c *queue.Client, _ []string) error {
	queues, f, err := l.resolve(cmd.Context(), c)
	if err != nil {
		return err
	}
	f, bar := l.filter.searchBar(cmd.Context(), cmd, c, f, queues, queue.Dead)
	found, broken := c.DeadGroups(cmd.Context(), f, queues...)
	bar.Clear()
	if store.AwayQueues(broken) != nil {
		broken = l.Explain(broken)
	} else if broken != nil && !errors.Is(broken, queue.ErrWrongType) { // other queues can still be read
		return l.Explain(broken)
	}
	list := cli.NewOutput(cmd, l.json).Listing("CAUSE", "JOBS", "QUEUE", "KIND", "FIRST", "LAST", "ERROR", "TO RETRY THEM")
	ago := func(t time.Time) string { return cli.RoughDuration(time.Since(t)) + " ago" }
	for i, g := range found.Groups {
		if f.Limit > 0 && i >= f.Limit {
			found.MoreGroups, found.MoreJobs = found.MoreGroups+1, found.MoreJobs+g.Jobs
			continue
		}
		retry := retryCommand(g, f)
		advice := retry
		if view.IsBadPayload(g.Error) {
			advice = `correct the handler, or each payload with "kelpie jobs edit"; then ` + retry
		}
		group := struct {
			view.DeadGroup
			Retry string `json:"retry"`
		}{view.DeadGroupOf(g), retry}
		if err := list.Add(group, g.Cause, strconv.FormatInt(g.Jobs, 10), g.Queue, g.Kind, ago(g.First), ago(g.Last), jobdata.CutError(g.Error, 200), advice); err != nil {
			return err
		}
	}
	err = list.EndPartial(broken, cmd.ErrOrStderr(), "no dead jobs")
	if found.MoreGroups > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s more groups with %s are not listed; --queue, --kind and --since narrow the list\n",
			cli.FormatCount(found.MoreGroups), cli.CountJobs(found.MoreJobs, ""))
	}
	return err
}

// retryCommand returns the command line that retries those jobs of a group that match the filter.
func retryCommand(g queue.DeadGroup, f queue.Filter) string {
	words := []string{"kelpie dead retry --queue", g.Queue, "--cause", g.Cause}
	if f.Group != "" {
		words = append(words, "--group", cli.ShellQuote(f.Group))
	}
	if len(f.Reasons) > 0 {
		words = append(words, "--reason", strings.Join(f.Reasons, ","))
	}
	if f.Error != "" {
		words = append(words, "--error", cli.ShellQuote(f.Error))
	}
	if f.Payload != "" {
		words = append(words, "--payload", cli.ShellQuote(f.Payload))
	}
	for _, key := range slices.Sorted(maps.Keys(f.Meta.Map())) {
		words = append(words, "--meta", cli.ShellQuote(key+"="+f.Meta.Get(key)))
	}
	if !f.Since.IsZero() {
		words = append(words, "--since", cli.JSONTime(f.Since).String())
	}
	if !f.Until.IsZero() {
		words = append(words, "--until", cli.JSONTime(f.Until).String())
	}
	return strings.Join(words, " ")
}

// jobFlags are the flags of a command for one job.
type jobFlags struct {
	connect.Connection
	queue string
	json  bool
}

func (j *jobFlags) flags(cmd *cobra.Command) {
	j.AddFlags(cmd)
	cmd.Flags().VarP(cli.NameFlag(&j.queue, "queue", ""), "queue", "q", "queue of the job (default: look in all)")
	cli.JSONFlag(cmd, &j.json, "a JSON object")
}

func (j *jobFlags) show(cmd *cobra.Command, c *queue.Client, args []string) error {
	r, err := findJob(cmd.Context(), c, j.queue, args[0])
	if store.AwayQueues(err) != nil {
		if homes, _ := store.Of(c).FindQueues(cmd.Context(), args[0]); homes != nil && homes[0] != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %v; a job there may have the same id\n", err)
			r, err = findJob(cmd.Context(), c, homes[0][0], args[0])
		}
	}
	if err != nil {
		return j.Explain(err)
	}
	why, err := stuck.Why(cmd.Context(), c, r)
	if err != nil {
		return j.Explain(err)
	}
	out := cli.NewOutput(cmd, j.json)
	if j.json {
		b, err := jobJSON(r, why)
		if err != nil {
			return err
		}
		return out.PrintJSON(b)
	}
	isStopping, err := view.IsStopping(cmd.Context(), store.Of(c), r)
	if err != nil {
		return j.Explain(err)
	}
	jobText(out.W, r, why.HeldBack, isStopping, why.Wait)
	// An error is ignored, because this only adds a hint.
	if text, _ := store.Of(c).ReadOutput(cmd.Context(), r.Queue, r.ID, store.OutputQuery{}); len(text.Pieces) > 0 {
		fmt.Fprintf(out.W, "%-13s\"kelpie jobs output\" prints it\n", "output")
		// The error of a crontab entry does not say why it failed, but its output may.
		if r.State == queue.Dead && cronqueue.Is(r.Queue) {
			for _, line := range view.LastLines(text.Displayed()) {
				fmt.Fprintf(out.W, "%-13s| %s\n", "", cli.OneLine(line))
			}
		}
	}
	return out.Flush()
}

// findJob reads a job from the queue name, or looks for it in all queues if name is empty.
func findJob(ctx context.Context, c *queue.Client, name, id string) (r queue.Record, err error) {
	if name == "" {
		r, err = c.Find(ctx, id)
	} else {
		r, err = admin.ReadJob(ctx, c, name, id)
	}
	if moved, ok := errors.AsType[*store.MovedError](err); ok {
		return r, cli.NotFoundf("it is no longer there, or this user of Redis may not read that queue", "job %s: %v", id, moved)
	}
	if errors.Is(err, queue.ErrNoJob) {
		return r, unknownJob(name, id)
	}
	return r, err
}

func unknownJob(name, id string) error {
	where := "in any queue"
	if name != "" {
		where = "in queue " + name
	}
	return cli.NotFoundf("it has completed, was removed or cancelled, or never existed; with --retention a completed job is kept for that long",
		"no such job %s: %s", where, id)
}
