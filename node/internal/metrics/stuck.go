package metrics

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/queue"
)

// A job is stuck if it has not advanced for 15 minutes although nobody asked it to wait. So that Prometheus can
// alert on that, each scrape reports the age of the oldest stuck job in each of the node's queues. Package stuck
// searches a queue in short steps. A queue with many groups can need more steps than one scrape allows, so the
// collector keeps each search and continues it at the next scrape.

// searchSteps is the most steps that one scrape makes in one queue. They cover 5,000 groups.
const searchSteps = 20

// searchesAtOnce is how many queues share a round trip.
const searchesAtOnce = 500

var stuckAge = desc("queue_stuck_seconds", "How long the oldest stuck job has not advanced, 0 without one.", "queue")

// stuckGauge keeps the searches for stuck jobs from one scrape to the next.
type stuckGauge struct {
	mu       sync.Mutex
	searches map[string]*queueSearch // by the name of the queue; only for queues with unfinished jobs
}

// queueSearch is the search of one queue.
type queueSearch struct {
	stuck.Search
	name   string
	readAt time.Time // the end of its last step; zero before the first step, and after Redis has failed
}

// collect continues the searches and sends the gauge of each queue. It leaves out a queue that Redis fails to read.
// If the scrape only runs out of time, a queue keeps the value of its last step, and the next scrape begins with
// the queues that have waited longest for a step.
func (g *stuckGauge) collect(ctx context.Context, s sample, redis *conns.Set, queues []queue.QueueInfo) {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := g.searches
	g.searches = map[string]*queueSearch{}
	var all []*queueSearch
	for _, q := range queues {
		if q.Waiting+q.Delayed+q.Active == 0 {
			s.gauge(stuckAge, 0, q.Name)
			continue
		}
		g.searches[q.Name] = cmp.Or(before[q.Name], &queueSearch{name: q.Name})
		all = append(all, g.searches[q.Name])
	}
	if len(all) == 0 {
		return
	}
	live, err := redis.Nodes.Read(ctx, redis.Nodes.SharedAge())
	if err != nil && !isOutOfTime(ctx) {
		return
	}
	slices.SortStableFunc(all, func(a, b *queueSearch) int { return a.readAt.Compare(b.readAt) })
	for step, open := 0, all; err == nil && step < searchSteps && len(open) > 0; step++ {
		open = stepAll(ctx, store.Of(redis.Data), stuck.ServedBy(live), open)
	}
	for _, search := range all {
		var age time.Duration
		if len(search.Found) > 0 {
			age = search.Found[0].Age
		}
		if !search.readAt.IsZero() {
			s.gauge(stuckAge, age.Seconds(), search.name)
		}
	}
}

// stepAll makes one step of each search. It returns the searches that are not yet through their queues.
func stepAll(ctx context.Context, st *store.Store, served stuck.Served, all []*queueSearch) (open []*queueSearch) {
	for some := range slices.Chunk(all, searchesAtOnce) {
		names, searches := make([]string, len(some)), make([]*stuck.Search, len(some))
		for i, search := range some {
			names[i], searches[i] = search.name, &search.Search
		}
		errs := stuck.StepAll(ctx, st, served, names, searches)
		now := time.Now()
		for i, search := range some {
			switch {
			case errs[i] == nil:
				search.readAt = now
				if search.GoesOn() {
					open = append(open, search)
				}
			case !isOutOfTime(ctx):
				search.readAt = time.Time{}
			}
		}
		if isOutOfTime(ctx) {
			return nil
		}
	}
	return open
}

// isOutOfTime reports whether the deadline of ctx has passed. It asks the clock and not ctx.Err, because a read can
// time out just before ctx ends.
func isOutOfTime(ctx context.Context) bool {
	deadline, hasDeadline := ctx.Deadline()
	return hasDeadline && !time.Now().Before(deadline)
}
