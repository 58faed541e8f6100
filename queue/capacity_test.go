package queue

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
)

func (s *space) wantFull(o JobOptions) {
	s.t.Helper()
	o.Queue = q
	if _, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: o}); !errors.Is(err, ErrQueueFull) || IsUnknown(err) || store.Cause(err) != "queue_full" {
		s.t.Fatalf("enqueue of %+v: %v, want ErrQueueFull", o, err)
	}
}

func TestACapacityCountsOpenJobs(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.add(JobOptions{})
		s.ok(s.c.SetLimits(s.ctx, q, Limits{Capacity: new(4)}))
		running := s.one(n)
		s.add(JobOptions{Delay: time.Hour})
		s.add(JobOptions{Priority: Priority(0)})
		last := s.add(JobOptions{})
		s.wantFull(JobOptions{})
		s.ok(errors.Join(logstore.Of(s.c.store).KeepLog(s.ctx, q, true), logstore.Of(s.c.store).KeepLog(s.ctx, q, false))) // the short path reads its field
		for _, o := range []JobOptions{{}, {Delay: time.Hour}, {Priority: Priority(9)}, {ID: "a"}, {Unique: "a"}, {Group: "a"}, {Await: true}} {
			s.wantFull(o)
		}
		if got := s.totals(); got.Enqueued != 4 || got.Refused != 8 {
			t.Errorf("the totals are %+v", got)
		}

		_, err := s.c.Cancel(s.ctx, q, last) // it leaves a gap
		s.ok(err)
		s.add(JobOptions{})
		s.wantFull(JobOptions{})
		s.settle(n, running.Settle("n", Discard(errBroke)))
		s.add(JobOptions{ID: "a"})

		s.ok(s.c.Retry(s.ctx, q, []string{running.ID})[0].Err) // accepted jobs pass
		s.ok(s.c.SetLimits(s.ctx, q, Limits{Capacity: new(1)}))
		s.settle(n, s.one(n).Settle("n", errBroke))
		exempt := Request{Kind: "k", JobOptions: JobOptions{Queue: q, ID: "b"}}
		private.IgnoreCapacity(&exempt)
		_, err = s.c.Enqueue(s.ctx, exempt)
		s.ok(err)
		exempt.ID, exempt.Unique = "", "all-clear" // as the message after an outage of Redis
		_, err = s.c.Enqueue(s.ctx, exempt)
		s.ok(err)
		if info, err := s.c.Queue(s.ctx, q); err != nil || info.Waiting+info.Delayed != 7 || !info.RefusedAt.Equal(s.now) {
			t.Errorf("the queue is %+v, %v", info, err)
		}
		if _, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{Queue: q, ID: "a"}}); !errors.Is(err, ErrExists) {
			t.Errorf("a known id: %v, want ErrExists", err)
		}
		s.ok(s.c.SetLimits(s.ctx, q, Limits{Capacity: new(0)}))
		s.add(JobOptions{})
	})
}

func TestAFullQueueTakesTheJobOfASchedule(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.add(JobOptions{})
		s.ok(s.c.SetLimits(s.ctx, q, Limits{Capacity: new(1)}))
		s.ok(s.c.SetSchedule(s.ctx, Schedule{Name: "s", Cron: "@yearly", Job: Request{Kind: "k", JobOptions: JobOptions{Queue: q}}}))
		id, err := s.c.RunSchedule(s.ctx, "s")
		s.ok(err)
		s.wantState(id, Waiting)
	})
}

func TestManyCallersFillAQueueExactly(t *testing.T) {
	t.Parallel()
	const capacity, callers, calls = 100, 12, 25
	var clients []*Client
	rdb, prefix := sharedRedis(t), redistest.Prefix(t)
	for range callers / 2 { // some callers share a batch, and others take the short path
		c, err := New(rdb, Options{Prefix: prefix})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		clients = append(clients, c)
	}
	if err := errors.Join(clients[0].store.Register(t.Context(), q), clients[0].SetLimits(t.Context(), q, Limits{Capacity: new(capacity)})); err != nil {
		t.Fatal(err)
	}
	var stored atomic.Int64
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			for n := range calls {
				r := Request{Kind: "k", JobOptions: JobOptions{Queue: q, Delay: time.Duration(n%2) * time.Hour}}
				if _, err := clients[min(i, len(clients)-1)].Enqueue(t.Context(), r); err == nil {
					stored.Add(1)
				} else if !errors.Is(err, ErrQueueFull) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	info, err := clients[0].Queue(t.Context(), q)
	if err != nil || stored.Load() != capacity || info.Waiting+info.Delayed != capacity || info.Totals.Refused != callers*calls-capacity {
		t.Errorf("%d calls succeeded, and the queue is %+v, %v", stored.Load(), info, err)
	}
}
