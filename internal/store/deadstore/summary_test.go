package deadstore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// roundTrips is a hook that counts the single commands and the pipelines of a client.
type roundTrips int

func (*roundTrips) DialHook(next redis.DialHook) redis.DialHook { return next }

func (n *roundTrips) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		*n++
		return next(ctx, cmd)
	}
}

func (n *roundTrips) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		*n++
		return next(ctx, cmds)
	}
}

// manyQueues returns the names of 150 queues. Every third queue gets a dead job, whose kind is the queue's name.
func (s *space) manyQueues() (names []string) {
	for i := range 150 {
		name := fmt.Sprint("q", i)
		names = append(names, name)
		if i%3 == 0 {
			s.rdb.HSet(s.ctx, store.Of(s).Key(name, "jobs"), "j", fmt.Sprintf("1 %s 1 5 %d\n{}", name, s.began))
			s.rdb.ZAdd(s.ctx, store.Of(s).Key(name, "dead"), redis.Z{Member: "j", Score: float64(s.began)})
		}
	}
	return names
}

func (s *space) wantOneGroupEach(got queue.DeadGroups, queues int) {
	s.t.Helper()
	if len(got.Groups) != queues {
		s.t.Errorf("%d groups, want %d", len(got.Groups), queues)
	}
	for _, g := range got.Groups {
		if g.Kind != g.Queue || g.Jobs != 1 {
			s.t.Errorf("got the group %+v", g)
		}
	}
}

func TestUnchangedQueuesShareTheRoundTripsOfASummary(t *testing.T) {
	s := newSpace(t)
	names := s.manyQueues()
	s.wantOneGroupEach(must(s.DeadGroups(s.ctx, queue.Filter{}, names...)), 50)
	var n roundTrips
	s.rdb.AddHook(&n)
	want := func(what string, most roundTrips) {
		t.Helper()
		n = 0
		s.wantOneGroupEach(must(s.DeadGroups(s.ctx, queue.Filter{}, names...)), 50)
		if n == 0 || n > most {
			t.Errorf("%s: %d round trips, want 1 to %d", what, n, most)
		}
	}
	want("a repeated summary", 4)
	check(s.rdb.ScriptFlush(s.ctx).Err())
	want("after Redis has forgotten its scripts", 7)
}

func TestABrokenQueueDoesNotHideTheOthersOfItsPipeline(t *testing.T) {
	s := newSpace(t)
	names := s.manyQueues()
	check(s.rdb.Set(s.ctx, store.Of(s).Key("q3", "dead"), "text", 0).Err())
	got, err := s.DeadGroups(s.ctx, queue.Filter{}, names...)
	if !errors.Is(err, queue.ErrWrongType) || !strings.Contains(err.Error(), "q3") {
		t.Errorf("got the error %v", err)
	}
	s.wantOneGroupEach(got, 49)
}
