package queuetest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestTheClockStandsStillUntilItIsAdvanced(t *testing.T) {
	t.Parallel()
	s := New(t)
	begun := s.Now()
	first := enqueue(t, s, send, mail{}, queue.JobOptions{At: begun.Add(time.Hour)})
	s.Advance(time.Hour - time.Millisecond)
	s.Advance(-time.Minute)
	if got := s.Now().Sub(begun); got != time.Hour-time.Millisecond {
		t.Errorf("%v have passed", got)
	}
	RequireEnqueued(t, s, send, ID(first), State(queue.Delayed), DueIn(time.Millisecond))
	s.Advance(time.Millisecond)
	r := RequireEnqueued(t, s, send, ID(first), State(queue.Waiting), DueIn(0))
	if !r.EnqueuedAt.Equal(begun) || !r.DueAt.Equal(begun.Add(time.Hour)) {
		t.Errorf("enqueued at %v and due at %v, began at %v", r.EnqueuedAt, r.DueAt, begun)
	}
}

func TestMoreThanOneBatchBecomesDue(t *testing.T) {
	t.Parallel()
	s := New(t)
	requests := make([]queue.Request, 2*sweepstore.PromoteBatch+1)
	for i := range requests {
		requests[i] = queue.Request{Kind: send.Name(), JobOptions: queue.JobOptions{Delay: time.Minute}, Payload: []byte("{}")}
	}
	for _, r := range s.Client().EnqueueMany(t.Context(), requests) {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	s.Advance(time.Minute)
	RequireEnqueued(t, s, send, State(queue.Waiting), Times(len(requests)))
}

func TestWhatWasKeptLongEnoughIsForgotten(t *testing.T) {
	t.Parallel()
	s := New(t)
	enqueue(t, s, send, mail{}, queue.JobOptions{Retention: time.Hour})
	Work(t, s, send, returns(nil))
	s.Advance(time.Hour - time.Millisecond)
	RequireEnqueued(t, s, send, State(queue.Completed))
	s.Advance(time.Minute)
	RequireNotEnqueued(t, s, send, State(queue.Completed))
}

func TestClientsGoOnAfterALongTime(t *testing.T) {
	t.Parallel()
	s := New(t)
	another := s.NewClient(queue.Options{Prefix: "another"})
	for range 2 {
		for _, c := range []*queue.Client{s.Client(), another} {
			if _, err := send.Enqueue(t.Context(), c, mail{}); err != nil {
				t.Fatal(err)
			}
		}
		s.Advance(30 * 24 * time.Hour)
	}
	RequireEnqueued(t, s, send, Times(2)) // the other prefix is another namespace
}

func TestNothingIsShared(t *testing.T) {
	t.Parallel()
	a, b := New(t), New(t)
	enqueue(t, a, send, mail{})
	RequireNotEnqueued(t, b, send)
}

func TestAnUnconfirmedEnqueueIsStored(t *testing.T) {
	t.Parallel()
	s := New(t)
	_, err := send.Enqueue(t.Context(), s.Client(), mail{}, queue.JobOptions{WaitReplicas: 1})
	if !errors.Is(err, queue.ErrUnconfirmed) {
		t.Errorf("%v", err)
	}
	RequireEnqueued(t, s, send)
}

func TestInsideABubbleTimeMakesJobsDue(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		s := New(t, Options{Now: time.Now})
		enqueue(t, s, send, mail{To: "ann"}, queue.JobOptions{Delay: 90 * time.Minute, MaxAttempts: 2, Timeout: time.Hour})
		time.Sleep(90*time.Minute - time.Millisecond)
		says(t, fails(t, func(t testing.TB) { Work(t, s, send, returns(nil)) }), "due in 1ms")
		time.Sleep(time.Millisecond)
		begun := time.Now()
		o := Work(t, s, send, func(ctx context.Context, _ *queue.Job[mail]) error { <-ctx.Done(); return ctx.Err() })
		if took := time.Since(begun); took != time.Hour || o.State != queue.Delayed {
			t.Errorf("%v after %v, want an hour's timeout", o, took)
		}
		time.Sleep(o.Delay)
		if o := Work(t, s, send, returns(errMail)); o.State != queue.Dead || o.Attempt != 2 {
			t.Errorf("%v", o)
		}
	})
}

func TestInsideABubbleTheClockCanAlsoStandStill(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		s := New(t)
		enqueue(t, s, send, mail{}, queue.JobOptions{Delay: time.Second})
		time.Sleep(time.Hour)
		RequireEnqueued(t, s, send, DueIn(time.Second))
		s.Advance(time.Second)
		Work(t, s, send, returns(nil))
	})
}

func TestManyGoroutinesAtOnce(t *testing.T) {
	t.Parallel()
	s := New(t)
	var wg sync.WaitGroup
	const each = 20
	for i := range 5 {
		wg.Go(func() {
			for n := range each {
				if _, err := send.Enqueue(t.Context(), s.Client(), mail{N: int64(n)}, queue.JobOptions{Queue: fmt.Sprint("q", i%2)}); err != nil {
					t.Error(err)
				}
				s.Advance(time.Millisecond)
			}
		})
	}
	wg.Wait()
	seen := map[string]bool{}
	var mu sync.Mutex
	for range 4 {
		wg.Go(func() {
			for range 5 * each / 4 {
				o := Work(t, s, send, returns(nil))
				mu.Lock()
				if seen[o.ID] {
					t.Errorf("%v ran twice", o)
				}
				seen[o.ID] = true
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if len(seen) != 5*each {
		t.Errorf("%d jobs ran, want %d", len(seen), 5*each)
	}
}

// TestALongPipelineIsAnswered: over net.Pipe it would wait for its own answers.
func TestALongPipelineIsAnswered(t *testing.T) {
	t.Parallel()
	s := New(t)
	text := strings.Repeat("x", 1000)
	replies, err := s.Redis().Pipelined(t.Context(), func(p redis.Pipeliner) error {
		for i := range 1000 {
			p.Set(t.Context(), fmt.Sprint("key", i), text, 0)
		}
		return nil
	})
	if err != nil || len(replies) != 1000 {
		t.Errorf("%d replies, %v", len(replies), err)
	}
}
