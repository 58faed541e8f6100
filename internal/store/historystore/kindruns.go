package historystore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// An operator wants to see whether a kind has become slower or fails more often than it used to. So the queue's
// hash kindruns keeps the recent counts and run times of each kind, added up over all nodes. The value of a kind
// has one line for each period of 5 minutes in which attempts have ended, the newest first:
//
//	<ms of the last report> <completed> <failed> <ms that the completed attempts took>
//
// About 25 lines are kept. That covers two hours of a busy kind, or weeks of a kind that runs once a day.

const (
	runsPeriod  = 5 * time.Minute
	runsKept    = 9 * 24 * time.Hour // how long the hash outlives the last attempt in its queue
	kindsAtOnce = 100
)

// RunCounts are sums over attempts.
type RunCounts struct {
	Completed, Failed int64
	Took              time.Duration // total run time of the completed attempts
}

// Mean returns the mean run time of the completed attempts.
func (c RunCounts) Mean() time.Duration { return c.Took / time.Duration(max(c.Completed, 1)) }

// KindRuns has the counts of the latest attempts of a kind and of the earlier ones, for comparison.
// Attempts are counted in periods of 5 minutes.
type KindRuns struct {
	LastAt  time.Time // when a node last reported attempts of the kind
	Latest  RunCounts // the period that contains LastAt, and the period before it
	Earlier RunCounts // all older periods that are still stored
}

// sendKindRuns adds the attempts that have ended to the hash kindruns. It makes no call for a queue without such
// attempts.
func (c Store) sendKindRuns(ctx context.Context, all []*Activity) (err error) {
	byQueue := map[string][]any{}
	for _, a := range all {
		if completed, failed := a.completed.Swap(0), a.failed.Swap(0); completed+failed > 0 {
			byQueue[a.Queue] = append(byQueue[a.Queue], a.Kind, completed, failed, a.took.Swap(0))
		}
	}
	for queue, args := range byQueue {
		for some := range slices.Chunk(args, 4*kindsAtOnce) {
			_, failure := c.Run(ctx, store.KindRunsScript, queue, append([]any{runsPeriod.Milliseconds(), runsKept.Milliseconds()}, some...)...)
			err = errors.Join(err, store.Wrap("send activity", queue, "", failure))
		}
	}
	return err
}

// KindRuns returns the runs of a queue by kind. Nodes report them every 10 s.
func (c Store) KindRuns(ctx context.Context, queue string) (map[string]KindRuns, error) {
	values, err := c.Redis.HGetAll(ctx, c.Keys.Of(queue, "kindruns")).Result()
	all := map[string]KindRuns{}
	for kind, text := range values {
		all[kind] = parseKindRuns(text)
	}
	return all, store.Wrap("read run times", queue, "", err)
}

func parseKindRuns(text string) (r KindRuns) {
	for line := range strings.Lines(text) {
		var ms, completed, failed, took int64
		if _, err := fmt.Sscan(line, &ms, &completed, &failed, &took); err != nil {
			continue
		}
		at, sum := time.UnixMilli(ms).UTC(), &r.Latest
		if r.LastAt.IsZero() {
			r.LastAt = at
		}
		if at.Before(r.LastAt.Truncate(runsPeriod).Add(-runsPeriod)) {
			sum = &r.Earlier
		}
		sum.Completed += completed
		sum.Failed += failed
		sum.Took += time.Duration(took) * time.Millisecond
	}
	return r
}
