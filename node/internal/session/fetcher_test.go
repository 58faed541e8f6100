package session

import (
	"context"
	"testing"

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
