package overview

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

func (w *world) heartbeat(sessions ...string) {
	for _, session := range sessions {
		must(store.Of(w).Heartbeat(w.ctx, store.Heartbeat{Session: session, Info: []byte(`{"workers":10,"queues":{"mail":1}}`)}))
	}
}

func (w *world) holdLock(session string, ttl time.Duration) {
	check(store.Of(w).Redis.Set(w.ctx, store.Of(w).SweeperKey(), strings.Repeat("t", 22)+session, ttl).Err())
}

func (w *world) wantNodes(want string) *Snapshot {
	w.t.Helper()
	s := w.snapshot()
	if got := view.Map(s.Nodes, func(n Node) string { return fmt.Sprint(n.Session, " ", n.State) }); strings.Join(got, ", ") != want {
		w.t.Fatalf("got %q, want %s", got, want)
	}
	return s
}

func TestALockThatBlocksIsAProblemAlthoughItsHolderLives(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.heartbeat("a-1")
	for _, ttl := range []time.Duration{view.LockTTL, time.Hour, 30 * time.Second, 0, view.LockTTL} {
		w.holdLock("a-1", ttl)
		s, blocks := w.snapshot(), ttl == time.Hour || ttl == 0
		if has(s.Problems, "sweeper") != blocks || (s.Sweeper.Trouble != "") != blocks || s.Nodes[0].Sweeper == blocks {
			t.Errorf("a lock for %v: problems %+v, sweeper %+v", ttl, s.Problems, s.Sweeper)
		}
	}
}

func TestAPinnedLockIsNoProblem(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for range 3 {
		w.jump(noSweeperFor)
		w.heartbeat("a-1")
		w.holdLock("a-1", 0)
		deadline := fmt.Sprint(w.now.Add(view.LockTTL).UnixMilli(), " ", strings.Repeat("t", 22), "a-1")
		check(w.redis.Set(store.Of(w).SweeperKey()+":deadline", deadline))
		if s := w.snapshot(); has(s.Problems, "sweeper") || !s.Nodes[0].Sweeper {
			t.Fatalf("problems %+v, sweeper %+v", s.Problems, s.Sweeper)
		}
	}
}

func TestAHeartbeatFromTheFutureIsNotFresh(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.heartbeat("a-1", "b-1")
	last := w.now
	w.jump(-time.Hour)
	w.heartbeat("a-1")
	w.wantNodes("a-1 running, b-1 suspected")
	if age := must(nodestore.Of(w).Nodes(w.ctx))[1].HeartbeatAge; age != time.Hour {
		t.Errorf("the client gives the age %v", age)
	}
	must(store.Of(w).MarkDead(w.ctx, "b-1", last.UnixMilli()))
	w.jump(lostFor + time.Second)
	w.heartbeat("a-1")
	if s := w.wantNodes("a-1 running, b-1 dead"); !has(s.Problems, "lost:b") {
		t.Errorf("problems: %+v", s.Problems)
	}
}

func TestAReplacedSessionIsNotCounted(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.heartbeat("a-1", "b-1", "c-1", "c-2")
	w.jump(3 * time.Minute)
	w.heartbeat("a-2", "c-1", "c-2")
	s := w.wantNodes("a-2 running, b-1 suspected, c-1 running, c-2 running")
	if got := s.Served.NodesOf("mail"); got != 4 {
		t.Errorf("%d nodes serve the queue, want 4", got)
	}
}
