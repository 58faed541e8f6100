package session

import (
	"context"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/node/internal/slots"
	"github.com/kelpiehq/kelpie/queue"
)

// A roll call of an idle queue leaves it idle, else every queue would be called
// every 10 s for ever.
func TestIdleQueueStaysIdle(t *testing.T) {
	t.Parallel()
	h := newSpace(t)
	s := h.lone()
	e := s.fetchers[0]
	e.reconcileDue.Store(true)
	e.send(context.Background(), e.buildRequest())
	if e.reconcileDue.Load() || e.used.Load() {
		t.Error("the claims were not compared, or that counts as use")
	}
	h.enqueue("work", "")
	e.send(context.Background(), e.buildRequest())
	if !e.used.Load() {
		t.Error("a claim does not count as use")
	}
	s.cancelAll(queue.ErrShutdown)
	eventually(t, patience, "the handler ends", func() bool { return s.active() == 0 })
}

func TestAQueueWithAThousandSlotsKeepsTwoRequestsInFlight(t *testing.T) {
	t.Parallel()
	s := newSpace(t).lone()
	f := s.fetchers[0]
	s.rtt.observe(50 * time.Microsecond)
	// A busy start can make a near Redis look far, so that one request takes jobs ahead. That must not last.
	f.ahead.gotSome, f.ahead.hasMore = true, true
	for name, tt := range map[string]struct {
		workers, lastBatch int
		want               bool
	}{
		"1,000 slots":                     {1000, maxClaims, true},
		"fewer slots":                     {999, maxClaims, false},
		"slow jobs, which end one by one": {1000, 10, false},
	} {
		f.pool.Resize(slots.Limits{Workers: tt.workers, Queues: []slots.QueueLimits{{Name: f.queue, Weight: 1}}})
		f.lastBatch = tt.lastBatch
		if got := f.state().Pipelined(); got != tt.want {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}
