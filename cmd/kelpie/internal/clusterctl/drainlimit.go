package clusterctl

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	defaultDrainWait = 2 * time.Minute
	afterTimeout     = time.Minute // for a handler to return after its timeout
	firstListAfter   = time.Second // most jobs end before, and need not be shown
	listEvery        = time.Minute
	jobsShown        = 5
)

func (f *nodeFlags) parseTimeout(s string) (time.Duration, error) {
	if f.auto = s == "auto"; f.auto {
		return defaultDrainWait, nil
	}
	return cli.ParsePositive(s)
}

// await waits for the last job of the nodes, and shows the jobs from time to time.
func (f *nodeFlags) await(cmd *cobra.Command, c *queue.Client, w *drainWait) error {
	ctx, nextList := cmd.Context(), time.Now().Add(firstListAfter)
	check := func(infos []queue.NodeInfo) (string, error) {
		busy, err := w.missing(infos)
		if busy != "" && time.Now().After(nextList) {
			jobs := w.look(ctx, c)
			w.bar.Clear()
			f.say(cmd, "waiting for %s%s", busy, jobs)
			nextList = time.Now().Add(listEvery)
		}
		return busy, err
	}
	if !f.auto {
		return waitForNodes(ctx, &f.Connection, c, f.timeout, check, nil)
	}
	return waitForNodes(ctx, &f.Connection, c, f.timeout, check, func() time.Duration {
		w.look(ctx, c)
		return time.Until(w.until).Round(time.Second)
	})
}

// look notes how long the running jobs may take, and describes them. While Redis is away the last note holds.
func (w *drainWait) look(ctx context.Context, c *queue.Client) string {
	jobs := w.running(ctx, c)
	now, err := c.Store().Now(ctx)
	if err != nil || len(jobs) == 0 {
		return ""
	}
	w.until = time.Now().Add(timeoutAt(jobs[0]).Sub(now) + afterTimeout)
	return describeRunning(jobs, now)
}

func timeoutAt(r queue.Record) time.Time { return r.StartedAt().Add(r.Timeout) }

// describeRunning returns a line for each of the first jobs. Each begins with a newline.
func describeRunning(jobs []queue.Record, now time.Time) (text string) {
	for _, r := range jobs[:min(len(jobs), jobsShown)] {
		text += fmt.Sprintf("\n  %s (%s) in %s has run for %s of at most %s",
			r.ID, r.Kind, r.Queue, cli.FormatDuration(max(now.Sub(r.StartedAt()), 0).Truncate(time.Second)), cli.FormatDuration(r.Timeout))
	}
	if len(jobs) > jobsShown {
		text += fmt.Sprintf("\n  and %d more", len(jobs)-jobsShown)
	}
	return text
}

// running lists the active jobs of the nodes, as far as they can be read. The last to time out is first.
func (w *drainWait) running(ctx context.Context, c *queue.Client) (jobs []queue.Record) {
	queues, _ := c.QueueNames(ctx)
	for _, q := range slices.DeleteFunc(queues, cronqueue.Is) {
		for r, err := range c.Jobs(ctx, q, queue.Active) {
			if err != nil {
				break
			}
			if slices.Contains(w.names, jobdata.NodeName(r.Holder)) {
				jobs = append(jobs, r)
			}
		}
	}
	slices.SortStableFunc(jobs, func(a, b queue.Record) int { return timeoutAt(b).Compare(timeoutAt(a)) })
	return jobs
}
