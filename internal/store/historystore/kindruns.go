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

// The hash kindruns says how the kinds of a queue have run. The value of a kind has a line for each
// period in which attempts have ended, newest first:
//
//	<ms of the last report> <completed> <failed> <ms that the completed attempts took>
//
// It keeps about 25 lines: two hours of a busy kind, or weeks of a daily one.
const (
	runsPeriod  = 5 * time.Minute
	runsKept    = 9 * 24 * time.Hour // after the last attempt in the queue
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

// sendKindRuns makes one call for each queue in which attempts have ended.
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
