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
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// "kelpie nodes drain --wait" can take long, so it shows the operator which jobs it is waiting for: first after a
// second, and then once a minute.
//
// With --timeout auto, those jobs also decide when the command gives up. Suppose that a job with a timeout of 30
// minutes has run for 10 minutes when the drain begins. After the default wait of 2 minutes, the command extends
// its deadline by 19 minutes: the 18 that the job may still take, and one more for its handler to return.

const (
	defaultDrainWait = 2 * time.Minute
	afterTimeout     = time.Minute // how long a handler may take to return after its job has timed out
	firstListAfter   = time.Second // most jobs end sooner, and need not be shown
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
	check := func(infos []nodestore.NodeInfo) (string, error) {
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

// look reads the running jobs, sets w.until to the time by which they must have ended, and returns a description of
// them. If Redis cannot be read, w.until keeps its last value.
func (w *drainWait) look(ctx context.Context, c *queue.Client) string {
	jobs := w.running(ctx, c)
	now, err := store.Of(c).Now(ctx)
	if err != nil || len(jobs) == 0 {
		return ""
	}
	w.until = time.Now().Add(timeoutAt(jobs[0]).Sub(now) + afterTimeout)
	return describeRunning(jobs, now)
}

func timeoutAt(r queue.Record) time.Time { return r.StartedAt().Add(r.Timeout) }

// describeRunning returns one line for each of the first five jobs, and counts the rest. Each line begins with a
// newline.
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

// running lists the active jobs of the drained nodes, beginning with the job that times out last. It skips queues
// that cannot be read. It also skips the queues of "kelpie cron", because a restart of the node does not interrupt
// their jobs.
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
