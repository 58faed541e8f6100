package queue

import (
	"context"
	"iter"
	"math"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// There are two ways to count jobs. If the filter has no conditions, Redis knows the number at once (countAll).
// Otherwise the jobs must be read a page at a time (countMatches). Kelpie's own commands also count before they ask
// an operator to confirm a bulk operation. Such a count records the jobs in the filter's scope, so that the
// operation changes only the jobs that were confirmed.

// Count returns how many jobs of a queue are in state s and match the filter. It stops counting at Filter.Limit.
// Pass Unfinished to count waiting, delayed and active jobs together.
//
// With an empty filter, Count only asks Redis for the number. With conditions it must read the jobs, which takes
// longer in a large queue. It returns ErrNoQueue if the queue does not exist.
func (c *Client) Count(ctx context.Context, queue string, s State, f Filter) (n int64, err error) {
	if err := c.checkBulk(ctx, queue, s, f, States); err != nil {
		return 0, store.Wrap("count", queue, "", err)
	}
	sizes := f.scope.Sizes
	if sizes == nil {
		sizes = map[State]int64{}
	}
	if !f.reads() && len(f.IDs) == 0 {
		n, err = c.countAll(ctx, queue, s, f, sizes)
		// The number is all that is needed, unless the caller wants the jobs recorded and the record has room for
		// them.
		if err != nil || n == 0 || !f.scope.Record.Reserve(n) {
			return n, store.Wrap("count", queue, "", err)
		}
		clear(sizes)
	}
	n, err = c.countMatches(ctx, queue, s, f, sizes)
	return n, store.Wrap("count", queue, "", err)
}

// room returns how many more jobs Filter.Limit allows after n jobs were selected.
func (f *Filter) room(n int64) int64 {
	if f.Limit == 0 {
		return math.MaxInt64
	}
	return int64(f.Limit) - n
}

// countAll counts all jobs in state s without reading them, and stores the count for each state in sizes.
func (c *Client) countAll(ctx context.Context, queue string, s State, f Filter, sizes map[State]int64) (n int64, err error) {
	all := map[State]int64{}
	if s == Unfinished {
		all, err = bulkstore.Of(c.store).UnfinishedSizes(ctx, queue)
	} else {
		all[s], err = c.jobs.Size(ctx, queue, s)
	}
	for _, state := range f.statesOf(s) {
		sizes[state] = min(all[state], f.room(n))
		n += sizes[state]
	}
	return n, err
}

// countMatches reads the jobs, counts the matching jobs, and stores the count for each state in sizes.
func (c *Client) countMatches(ctx context.Context, queue string, s State, f Filter, sizes map[State]int64) (n int64, err error) {
	if f.scope.Start, err = c.startOf(ctx, queue, f.scope); err != nil {
		return 0, err
	}
	var passes []iter.Seq2[filtered, error]
	scans := s == Unfinished && len(f.IDs) == 0
	if !scans || f.Limit > 0 { // a limit selects the first jobs, so walk first, because a scan has no order
		passes = append(passes, c.walk(ctx, queue, s, f))
	}
	if scans {
		passes = append(passes, c.scan(ctx, queue, f.statesOf(s), f))
	}
	seen := seenIDs{}
	for _, pass := range passes {
		for part, err := range pass {
			if err != nil {
				return n, err
			}
			for _, id := range part.fit {
				if scans && !seen.add(id) {
					continue
				}
				f.scope.Record.Add(queue, part.state, id)
				sizes[part.state]++
				n++
				if f.room(n) == 0 {
					return n, nil
				}
			}
		}
	}
	return n, nil
}
