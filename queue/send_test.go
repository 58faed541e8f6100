package queue

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// refusal is a hook that sends no pipeline, and tells it to none of its commands: so
// go-redis does where Redis refuses the login of a new connection.
type refusal struct {
	why  error
	pass *int // pipelines that get through before; nil: none
}

func (refusal) DialHook(next redis.DialHook) redis.DialHook { return next }

func (refusal) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (r refusal) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if r.pass != nil && *r.pass > 0 {
			*r.pass--
			return next(ctx, cmds)
		}
		return r.why
	}
}

type redisError string

func (e redisError) Error() string { return string(e) }
func (redisError) RedisError()     {}

const badLogin = redisError("WRONGPASS invalid username-password pair")

func TestWhatWasNotSentIsNoEmptyAnswer(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.exchange(n, jobrun.Fetch{})
		s.rdb.AddHook(refusal{why: badLogin})
		for name, call := range map[string]func() error{
			"a long poll": func() error { _, err := n.Poll(s.ctx, s.c.store, q, jobrun.Fetch{Want: 1}, time.Second); return err },
			"due times":   func() error { return sweepstore.Of(s.c.store).NextDue(s.ctx, []string{q})[0].Err },
			"holders":     func() error { return sweepstore.Of(s.c.store).Holders(s.ctx, []string{q})[0].Err },
			"counts":      func() error { return sweepstore.Of(s.c.store).CheckCounts(s.ctx, []string{q})[0].Err },
			"trims": func() error {
				_, errs := sweepstore.Of(s.c.store).TrimMany(s.ctx, []string{q}, 1, make([]sweepstore.TrimCursor, 1))
				return errs[0]
			},
			"with replicas": func() error {
				_, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{WaitReplicas: 1}})
				return err
			},
		} {
			if err := call(); !errors.Is(err, ErrRefused) || IsUnknown(err) {
				t.Errorf("%s: %v (unknown: %v), want ErrRefused", name, err, IsUnknown(err))
			}
		}
		if known := sweepstore.Of(s.c.store).QueuesJoined(s.ctx, "n-1", []string{q}); len(known) != 1 {
			t.Error("a queue that could not be asked does not count as one that knows the session")
		}
	})
}

func TestABacklogThatIsFoundButNotCountedIsNoEmptyOne(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.adds("a", "b")
		pass := 1
		s.rdb.AddHook(refusal{badLogin, &pass})
		if sizes, err := s.c.store.Backlogs(s.ctx, []string{q}); !errors.Is(err, ErrRefused) {
			t.Errorf("Backlogs = %v, %v, want ErrRefused", sizes, err)
		}
	})
}

func TestKnowing(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.exchange(s.session("n-1"), jobrun.Fetch{})
		s.ok(s.rdb.Set(s.ctx, s.c.store.Keys.Of("broken", "holders"), "x", 0).Err())
		for session, want := range map[string]int{"n-1": 2, "n-2": 1} {
			if known := sweepstore.Of(s.c.store).QueuesJoined(s.ctx, session, []string{"broken", q, "other"}); len(known) != want {
				t.Errorf("%s is known to %v", session, known)
			}
		}
	})
}
