// Package aged prepares queues for benchmarks, so that they look as if they had worked for an hour.
//
// A new queue flatters Kelpie: its hashes are nearly empty, and Redis searches small hashes linearly. A queue
// in production has the counters of the last hour, an entry for each producer, and jobs that are running.
// The producers and the running jobs here are real. Only the counters of the past minutes are written
// directly, since nobody wants to wait an hour for a benchmark.
package aged

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/queue"
)

// The state of a prepared queue.
const (
	Producers = 100
	Running   = 300 // jobs, which stay active until the benchmark ends

	kind        = "aged"
	pastMinutes = 65 // a few more than the sweeper keeps, so that its own rule decides what stays
)

// counters are those that a minute of plain work leaves: the jobs that came and ended, and two buckets of their waits.
var counters = []string{"enqueued", "completed", "w0", "w1"}

// Prepare ages some empty queues of a namespace. It sends the heartbeats for the running jobs until stop is
// called, because a sweeper would otherwise give those jobs to the workers of the benchmark.
func Prepare(ctx context.Context, rdb redis.UniversalClient, prefix string, queues ...string) (stop func(), _ error) {
	s, session := store.New(rdb, prefix), "aged-"+uuid.NewString()[:8]
	stop, err := sendHeartbeats(ctx, s, session)
	if err != nil {
		return nil, fmt.Errorf("age the queues: %w", err)
	}
	now, err := s.Now(ctx)
	for _, q := range queues {
		if err == nil {
			err = errors.Join(writeHistory(ctx, s, q, now), produce(ctx, rdb, prefix, q), startJobs(ctx, s, session, q))
		}
	}
	if err == nil {
		err = historystore.Of(s).Fold(ctx, queues, now) // as the sweeper does each minute
	}
	if err != nil {
		stop()
		return nil, fmt.Errorf("age the queues: %w", err)
	}
	return stop, nil
}

// writeHistory writes the oldest minute first, because the place of a field decides what a search for it costs.
func writeHistory(ctx context.Context, s *store.Store, q string, now time.Time) error {
	var fields []any
	for ago := int64(pastMinutes); ago > 0; ago-- {
		for _, name := range counters {
			fields = append(fields, fmt.Sprint(now.Unix()/60-ago, " ", name), 1000)
		}
	}
	if err := s.Redis.HSet(ctx, s.Key(q, "minutes"), fields...).Err(); err != nil {
		return err
	}
	report := &historystore.Activity{Queue: q, Kind: kind} // as nodes send it of the jobs that they have run
	report.Completed(now)
	report.Ran(now.UnixMilli(), now)
	return historystore.Of(s).SendActivity(ctx, []*historystore.Activity{report})
}

// produce lets each producer enqueue its share of the running jobs.
func produce(ctx context.Context, rdb redis.UniversalClient, prefix, q string) error {
	job := queue.Request{Kind: kind, JobOptions: queue.JobOptions{Queue: q, Timeout: 24 * time.Hour}}
	errs := make([]error, Producers)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() {
			client, err := queue.New(rdb, queue.Options{Prefix: prefix})
			if err != nil {
				errs[i] = err
				return
			}
			defer client.Close()
			for _, stored := range client.EnqueueMany(ctx, slices.Repeat([]queue.Request{job}, Running/Producers)) {
				errs[i] = errors.Join(errs[i], stored.Err)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// startJobs claims the jobs one by one, as a node does that keeps up with its queue.
func startJobs(ctx context.Context, s *store.Store, session, q string) error {
	node, err := jobrun.NewSession(s, session)
	if err != nil {
		return err
	}
	for range Running {
		reply, err := node.Fetch(ctx, q, jobrun.Fetch{Want: 1})
		if err != nil {
			return err
		}
		if len(reply.Claims) == 0 {
			return fmt.Errorf("queue %s gives no job: it must have no workers, pause or limit yet", q)
		}
	}
	return nil
}

func sendHeartbeats(ctx context.Context, s *store.Store, session string) (stop func(), _ error) {
	if _, err := s.Heartbeat(ctx, store.Heartbeat{Session: session}); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var beating sync.WaitGroup
	beating.Go(func() {
		for tick := time.Tick(time.Second); ; {
			select {
			case <-tick:
				_, _ = s.Heartbeat(ctx, store.Heartbeat{Session: session}) // the benchmark notices an outage itself
			case <-ctx.Done():
				return
			}
		}
	})
	return func() {
		cancel()
		beating.Wait()
	}, nil
}
