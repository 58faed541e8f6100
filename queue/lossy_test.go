package queue

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"
)

type lossyRefund struct {
	Order int
	cents int
}

type cachingRefund struct {
	mu    sync.Mutex
	Order int
	At    time.Time
	label string `json:"-"`
}

func TestAnInputThatWouldLoseDataIsRefused(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		o := JobOptions{Queue: q}
		healthy := &cachingRefund{Order: 17, At: time.Now(), label: "cached"}
		healthy.mu.Lock()
		id, err := Define[*cachingRefund]("refund").Enqueue(s.ctx, s.c, healthy, o)
		s.ok(err)
		s.ok(s.c.Signal(s.ctx, q, id, "healthy", healthy))

		refund, lossy := Define[lossyRefund]("refund", o), lossyRefund{17, 500}
		results := refund.EnqueueMany(s.ctx, s.c, []lossyRefund{{Order: 18}, lossy})
		s.ok(results[0].Err)
		_, enqueueErr := refund.Enqueue(s.ctx, s.c, lossy)
		_, requestErr := refund.Request(lossy) // flows, schedules and the outbox begin with it
		for way, err := range map[string]error{
			"Enqueue": enqueueErr, "EnqueueMany": results[1].Err, "Request": requestErr, "Signal": s.c.Signal(s.ctx, q, id, "lossy", lossy),
		} {
			if !errors.Is(err, ErrBadInput) || !strings.Contains(err.Error(), "the field cents is not stored") {
				t.Errorf("%s: %v", way, err)
			}
		}
		if got := s.totals().Enqueued; got != 2 {
			t.Errorf("%d jobs are stored, want 2", got)
		}
	})
}
