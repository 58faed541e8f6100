package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/queue"
)

// The figures of a queue can hide that one of its kinds is in trouble. So the page of a queue has a table of its
// kinds, with each kind's share of the stored jobs, its failures and its duration. A kind that has run in the last
// day is marked and listed first if at least 5 % of its latest attempts have failed, or if it takes at least twice
// as long as before plus 50 ms.

const (
	listedKinds = 30
	currentRuns = 24 * time.Hour // a kind that has not run for this long is not marked
)

// kindRow is a kind on the page of its queue.
type kindRow struct {
	historystore.KindRuns
	Kind, Share     string // Share is its part of the stored jobs; "" if the sample contains none
	Fails, IsSlower bool
}

func failedShareOf(c historystore.RunCounts) float64 {
	return float64(c.Failed) / float64(max(c.Completed+c.Failed, 1))
}

// Failed returns the percentage of the latest attempts that have failed.
func (k kindRow) Failed() string { return percent(failedShareOf(k.Latest)) }

// FailedEarlier returns that percentage for the earlier attempts, or "" if there is nothing to compare.
func (k kindRow) FailedEarlier() string {
	if k.Earlier == (historystore.RunCounts{}) || k.Earlier.Failed+k.Latest.Failed == 0 {
		return ""
	}
	return percent(failedShareOf(k.Earlier))
}

// rank orders the rows, so that the kinds that need attention come first.
func (k kindRow) rank() int {
	switch {
	case k.Fails:
		return 0
	case k.IsSlower:
		return 1
	case k.LastAt.IsZero():
		return 2
	}
	return 3
}

// kinds returns the rows of the table. For a new page it waits only 15 ms for Redis, and otherwise returns false.
// An update of the page then brings the rows.
func (r *request) kinds(name string) (rows []kindRow, ok bool) {
	limit := 15 * time.Millisecond
	if r.isRefresh() {
		if limit = partWait; !strings.Contains(r.Header.Get("Kelpie-Part"), "kinds") {
			return nil, false
		}
	}
	ctx, cancel := context.WithTimeout(r.ctx, limit)
	defer cancel()
	rows, err := overview.Cached(ctx, r.monitor, "kinds "+name, func(ctx context.Context, c *queue.Client) ([]kindRow, error) {
		return readKinds(ctx, store.Of(c), name)
	})
	return rows, err == nil
}

// readKinds reads the rows from Redis. It samples fewer jobs than Client.Kinds does, so that the script takes far
// less than 5 ms.
func readKinds(ctx context.Context, s *store.Store, name string) ([]kindRow, error) {
	reply, err := s.Run(ctx, store.KindsScript, name, 100)
	if err != nil {
		return nil, err
	}
	runs, err := historystore.Of(s).KindRuns(ctx, name)
	rows, now := map[string]kindRow{}, time.UnixMilli(reply.Int(1))
	for kind, r := range runs {
		isCurrent := now.Sub(r.LastAt) < currentRuns
		rows[kind] = kindRow{
			KindRuns: r, Kind: kind, Fails: isCurrent && failedShareOf(r.Latest) >= 0.05,
			IsSlower: isCurrent && r.Earlier.Completed > 0 && r.Latest.Mean() >= 2*r.Earlier.Mean()+50*time.Millisecond,
		}
	}
	var sampled int64
	for kind := range slices.Chunk(reply.List(3), 3) {
		sampled += kind.Int(1)
	}
	for kind := range slices.Chunk(reply.List(3), 3) {
		row := rows[kind.Str(0)]
		row.Kind, row.Share = kind.Str(0), fmt.Sprintf("%.0f %%", 100*float64(kind.Int(1))/float64(sampled))
		rows[row.Kind] = row
	}
	return slices.SortedFunc(maps.Values(rows), func(a, b kindRow) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(b.Latest.Completed, a.Latest.Completed), cmp.Compare(a.Kind, b.Kind))
	}), err
}
