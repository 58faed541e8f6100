package metrics

import (
	"context"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/queue"
)

// searchSteps is the most steps of a search for one queue and scrape: 5,000 groups.
const searchSteps = 20

var stuckAge = desc("queue_stuck_seconds", "How long the oldest stuck job has not advanced, 0 without one.", "queue")

// stuckGauge keeps the searches for stuck jobs from one scrape to the next.
type stuckGauge struct {
	mu       sync.Mutex
	searches map[string]*stuck.Search // of the queues with open jobs
}

// collect leaves out a queue that it cannot read.
func (g *stuckGauge) collect(ctx context.Context, s sample, redis *conns.Set, queues []queue.QueueInfo) {
	g.mu.Lock()
	defer g.mu.Unlock()
	nodes, before := sync.OnceValues(func() ([]queue.NodeInfo, error) { return redis.Nodes.Read(ctx, redis.Nodes.SharedAge()) }), g.searches
	g.searches = map[string]*stuck.Search{}
	for _, q := range queues {
		if q.Waiting+q.Delayed+q.Active == 0 {
			s.gauge(stuckAge, 0, q.Name)
			continue
		}
		search := before[q.Name]
		if search == nil {
			search = &stuck.Search{}
		}
		g.searches[q.Name] = search
		live, err := nodes()
		for step := 0; err == nil && (step == 0 || step < searchSteps && search.GoesOn()); step++ {
			err = search.Step(ctx, redis.Data.Store(), stuck.ServedBy(live), q.Name)
		}
		var age time.Duration
		if len(search.Found) > 0 {
			age = search.Found[0].Age
		}
		if err == nil {
			s.gauge(stuckAge, age.Seconds(), q.Name)
		}
	}
}
