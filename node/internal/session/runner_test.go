package session

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
)

// The first beat counted, its answer was lost, and then the others gave this
// session up.
func TestSessionCondemnedBeforeItHadStartedIsFollowedByANewOne(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		s := h.lone()
		h.rdb.ZAdd(context.Background(), h.prefix+":{cluster}:condemned", redis.Z{Score: float64(time.Now().UnixMilli()), Member: s.id})
		if err := s.run(t.Context(), t.Context(), true, new(sync.WaitGroup)); err != nil || s.Phase() != PhaseGone {
			t.Errorf("run: %v, phase %d; want the session lost and no error", err, s.Phase())
		}
	})
}

func TestLoopsOfLostSessionsEndWithTheNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newSpace(t)
		release := make(chan struct{})
		n := h.start(h.runner("n1", 10, func(context.Context, *jobrun.Claim) error { <-release; return nil }))
		h.enqueue("work", "")
		eventually(t, patience, "it runs", func() bool { return n.env.Pool.Running() == 1 })
		first := n.Current()
		first.lose("told by a test")
		eventually(t, patience, "a new session", func() bool { return n.Current() != first && n.Current().Ready() == nil })
		if err := n.stop(); err != nil {
			t.Errorf("Run returned %v", err)
		}
		close(release)
		done := make(chan struct{})
		go func() { n.leftovers.Wait(); close(done) }()
		select {
		case <-done:
		case <-time.After(patience):
			t.Error("a loop of the lost session goes on after the node")
		}
	})
}
