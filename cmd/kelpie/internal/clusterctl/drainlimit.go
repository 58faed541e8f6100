package clusterctl

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Tests shorten these.
var (
	leastDrainWait = 2 * time.Minute
	afterTimeout   = time.Minute // for a handler to return after its timeout
)

const (
	firstListAfter = time.Second // most jobs end before, and need not be shown
	listEvery      = time.Minute
	jobsShown      = 5
)

func parseDrainLimit(s string) (time.Duration, error) {
	if s == "auto" {
		return 0, nil
	}
	return cli.ParsePositive(s)
}

// await waits for the last job of the nodes, and shows the jobs from time to time. Without --timeout
// each list of them can extend the limit. That limit also holds while Redis is away.
func (f *nodeFlags) await(cmd *cobra.Command, c *queue.Client, w *drainWait) error {
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	began, limit := time.Now(), leastDrainWait
	timer := time.AfterFunc(limit, cancel)
	defer timer.Stop()
	if f.timeout > 0 {
		timer.Stop()
	}
	busy, nextList := "Redis does not answer", began.Add(firstListAfter)
	err := waitForNodes(ctx, &f.Connection, c, cmp.Or(f.timeout, math.MaxInt64), func(infos []queue.NodeInfo) (_ string, err error) {
		if busy, err = w.missing(infos); busy == "" || time.Now().Before(nextList) {
			return busy, err
		}
		if now, err := c.Store().Now(ctx); err == nil {
			jobs := w.running(ctx, c)
			w.bar.Clear()
			f.say(cmd, "waiting for %s%s", busy, describeRunning(jobs, now))
			nextList = time.Now().Add(listEvery)
			if waited := time.Since(began); f.timeout == 0 && len(jobs) > 0 {
				limit = max(limit, waited+timeoutAt(jobs[0]).Sub(now)+afterTimeout)
				timer.Reset(limit - waited)
			}
		}
		return busy, nil
	})
	if err != nil && ctx.Err() != nil && cmd.Context().Err() == nil {
		f.say(cmd, "the timeouts of the jobs are over; if a handler ignores its timeout, only a restart of its node ends it")
		return cli.Failedf("after %s: %s", cli.FormatDuration(limit), busy)
	}
	return err
}

func timeoutAt(r queue.Record) time.Time { return r.StartedAt().Add(r.Timeout) }

// describeRunning returns a line for each of the first jobs. Each begins with a newline.
func describeRunning(jobs []queue.Record, now time.Time) (text string) {
	for _, r := range jobs[:min(len(jobs), jobsShown)] {
		text += fmt.Sprintf("\n  %s (%s) in %s has run for %s of at most %s",
			r.ID, r.Kind, r.Queue, cli.FormatDuration(max(now.Sub(r.StartedAt()), 0)), cli.FormatDuration(r.Timeout))
	}
	if len(jobs) > jobsShown {
		text += fmt.Sprintf("\n  and %d more", len(jobs)-jobsShown)
	}
	return text
}

// running lists the active jobs of the nodes, as far as they can be read. The last to time out is first.
func (w *drainWait) running(ctx context.Context, c *queue.Client) (jobs []queue.Record) {
	queues, _ := c.QueueNames(ctx)
	for _, q := range queues {
		for r, err := range c.Jobs(ctx, q, queue.Active) {
			if err != nil {
				break
			}
			if slices.Contains(w.names, store.NodeName(r.Holder)) {
				jobs = append(jobs, r)
			}
		}
	}
	slices.SortStableFunc(jobs, func(a, b queue.Record) int { return timeoutAt(b).Compare(timeoutAt(a)) })
	return jobs
}
