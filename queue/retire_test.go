package queue

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestAQueueIsRemovedOnlyWhenItIsEmptyAndUnserved(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for state, id := range s.everywhere(0, true) {
			err := s.c.RemoveQueue(s.ctx, q)
			if !errors.Is(err, ErrWrongState) || !strings.Contains(err.Error(), string(state)) {
				t.Errorf("with a %s job: %v", state, err)
			}
			_, _ = s.c.Remove(s.ctx, q, id, true)
		}
		s.pass(time.Hour)
		_, err := sweepstore.Of(s.c.store).Trim(s.ctx, q, s.epoch("n-9"), sweepstore.TrimCursor{})
		s.ok(err)
		s.beat(store.Heartbeat{Session: "n-1", Info: []byte(`{"name":"kelpie-1","queues":{"mail":1}}`)})
		if err := s.c.RemoveQueue(s.ctx, q); !errors.Is(err, ErrWrongState) || !strings.Contains(err.Error(), "kelpie-1") {
			t.Errorf("while a node serves it: %v", err)
		}
		s.beat(store.Heartbeat{Session: "n-1", Bye: true})
		s.ok(s.c.Pause(s.ctx, q))
		s.ok(s.c.Limit(s.ctx, q, 3))
		s.ok(s.c.RemoveQueue(s.ctx, q))
		if names, err := s.c.QueueNames(s.ctx); err != nil || len(names) != 0 {
			t.Errorf("queues %v, %v", names, err)
		}
		if err := s.c.RemoveQueue(s.ctx, q); !errors.Is(err, ErrNoQueue) {
			t.Errorf("again: %v", err)
		}
		for _, key := range queueKeys {
			if ttl := s.rdb.TTL(s.ctx, s.key(key)).Val(); s.rdb.Exists(s.ctx, s.key(key)).Val() == 1 && (ttl <= 0 || ttl > time.Hour) {
				t.Errorf("%s of a removed queue is kept for %v", key, ttl)
			}
		}
		s.adds("back")
		for _, key := range queueKeys {
			if ttl := s.rdb.TTL(s.ctx, s.key(key)).Val(); ttl > 0 {
				t.Errorf("%s of a queue that came back expires in %v", key, ttl)
			}
		}
		if i, err := s.c.Queue(s.ctx, q); err != nil || i.Paused || i.Limit != 0 || i.Waiting != 1 {
			t.Errorf("back it is %+v, %v", i, err)
		}
		s.wantState("back", Waiting)
	})
}

// A node that starts registers what it serves, and the keys of the removed queue would
// still have gone within the hour.
func TestAPauseOfAQueueThatWasRemovedLasts(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for name, set := range map[string]func() error{
			"a pause": func() error { return s.c.Pause(s.ctx, q) },
			"a limit": func() error { return s.c.Limit(s.ctx, q, 3) },
		} {
			s.ok(s.c.store.Register(s.ctx, q))
			s.ok(s.c.RemoveQueue(s.ctx, q))
			s.ok(s.c.store.Register(s.ctx, q))
			s.ok(set())
			if ttl := s.rdb.TTL(s.ctx, s.key("meta")).Val(); ttl > 0 {
				t.Errorf("%s is forgotten in %v", name, ttl)
			}
		}
	})
}

// TestAJobThatArrivesWhileItsQueueIsRemovedBringsItBack: another client enqueues
// right before the queue leaves the registry, or right after.
func TestAJobThatArrivesWhileItsQueueIsRemovedBringsItBack(t *testing.T) {
	redistest.NotOnCluster(t, "the proxy does not see the shared keys")
	both(t, func(t *testing.T, s *space) {
		for _, at := range []string{"srem", "hexists"} {
			id := s.add(JobOptions{}) // from now on this client believes the queue to be registered
			_, err := s.c.Remove(s.ctx, q, id, true)
			s.ok(err)
			c, p := s.through(Options{}, nil, func(command string, _ int) harm {
				if command == at {
					id = s.add(JobOptions{})
				}
				return pass
			})
			if err := c.RemoveQueue(s.ctx, q); !errors.Is(err, ErrWrongState) {
				t.Errorf("a job came before %s: %v", at, err)
			}
			if p.seen[at] != 1 {
				t.Errorf("sent %v, want one %s", p.seen, at)
			}
			if names, err := s.c.QueueNames(s.ctx); err != nil || fmt.Sprint(names) != "[mail]" {
				t.Errorf("a job came before %s: queues %v, %v", at, names, err)
			}
			s.wantState(id, Waiting)
			_, err = s.c.Remove(s.ctx, q, id, true)
			s.ok(err)
			s.ok(s.c.RemoveQueue(s.ctx, q))
		}
	})
}

// TestC004: bursts of jobs to many queues, while every queue is emptied and removed
// all the time.
// Case C004.
func TestAQueueIsRemovedWithNoJobInIt(t *testing.T) {
	testkit.Slow(t)
	both(t, func(t *testing.T, s *space) {
		queues, producers, lasts := 20, 4, time.Second
		if os.Getenv("KELPIE_TEST_LONG") != "" && s.kind != "miniredis" {
			queues, producers, lasts = 500, 8, time.Minute
		}
		s.setTime(time.Time{})
		end := time.Now().Add(lasts)
		names := make([]string, queues)
		for i := range names {
			names[i] = fmt.Sprint("q", i)
		}
		h := &housekeeping{s: s, names: names, end: end, accepted: map[string]int{}, ran: map[string]int{}}
		var wg sync.WaitGroup
		for i := range producers {
			wg.Go(func() { h.produce(i) })
		}
		for i := range 2 {
			wg.Go(func() { h.drain(s.session(fmt.Sprint("n-", i))) })
		}
		wg.Go(h.remove)
		wg.Wait()
		h.drainAll(s.session("last-1"))
		known, err := s.c.QueueNames(s.ctx)
		s.ok(err)
		total := 0
		for _, name := range names {
			total += h.accepted[name]
			if h.ran[name] != h.accepted[name] {
				t.Errorf("%s: %d accepted, %d ran", name, h.accepted[name], h.ran[name])
			}
			if s.rdb.HLen(s.ctx, s.c.store.Keys.Of(name, "jobs")).Val() > 0 && !slices.Contains(known, name) {
				t.Errorf("%s holds jobs and is not registered", name)
			}
		}
		t.Logf("%d jobs through %d queues, which were removed %d times", total, queues, h.removed)
		if total == 0 || h.removed == 0 {
			t.Errorf("%d jobs, %d removals: nothing was shown", total, h.removed)
		}
	})
}

type housekeeping struct {
	s     *space
	names []string
	end   time.Time

	mu            sync.Mutex
	accepted, ran map[string]int
	removed       int
}

// goesOn is true until the end, and on a slow machine until the first removal.
func (h *housekeeping) goesOn() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	over := time.Since(h.end)
	return over < 0 || h.removed == 0 && over < 30*time.Second
}

func (h *housekeeping) produce(seed int) {
	c, err := New(h.s.rdb, Options{Prefix: h.s.c.store.Prefix()})
	h.s.ok(err)
	defer c.Close()
	for i := seed; h.goesOn(); i += 7 {
		many := make([]Request, 5)
		name := h.names[i%len(h.names)]
		for j := range many {
			many[j] = Request{Kind: "k", JobOptions: JobOptions{Queue: name}}
		}
		for _, r := range c.EnqueueMany(h.s.ctx, many) {
			if r.Err != nil {
				h.s.t.Error(r.Err)
				return
			}
			h.mu.Lock()
			h.accepted[name]++
			h.mu.Unlock()
		}
	}
}

func (h *housekeeping) drain(n *jobrun.Session) {
	for h.goesOn() {
		h.pass(n)
	}
}

// drainAll takes what is left.
func (h *housekeeping) drainAll(n *jobrun.Session) {
	for h.pass(n) > 0 {
	}
}

// pass runs what waits in the registered queues, and returns how many that was.
func (h *housekeeping) pass(n *jobrun.Session) (ran int) {
	names, err := h.s.c.QueueNames(h.s.ctx)
	h.s.ok(err)
	for _, name := range names {
		x, err := n.Fetch(h.s.ctx, name, jobrun.Fetch{Want: 100})
		if err != nil {
			h.s.t.Error(err)
			return 0
		}
		var ends []*jobrun.Result
		for _, c := range x.Claims {
			ends = append(ends, c.Settle("n", nil))
		}
		if len(ends) > 0 {
			if _, err := n.Fetch(h.s.ctx, name, jobrun.Fetch{Settle: ends}); err != nil {
				h.s.t.Error(err)
			}
		}
		h.mu.Lock()
		h.ran[name] += len(ends)
		h.mu.Unlock()
		ran += len(ends)
	}
	return ran
}

func (h *housekeeping) remove() {
	for h.goesOn() {
		for _, name := range h.names {
			for _, err := range h.s.c.Purge(h.s.ctx, name, Dead, Completed, Cancelled) {
				if err != nil && !errors.Is(err, ErrNoQueue) {
					h.s.t.Error(err)
				}
			}
			switch err := h.s.c.RemoveQueue(h.s.ctx, name); {
			case err == nil:
				h.mu.Lock()
				h.removed++
				h.mu.Unlock()
			case !errors.Is(err, ErrWrongState) && !errors.Is(err, ErrNoQueue) && !errors.Is(err, redis.Nil):
				h.s.t.Error(err)
			}
		}
	}
}
