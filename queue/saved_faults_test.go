package queue

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

func TestAFullRedisSavesAndRefusesSignals(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	s := newSpace(t, server.Client(t), "redis-server", nil)
	id, n := s.add(JobOptions{}), s.session("n-1")
	c := s.one(n)
	s.wantPage(c, 0) // the scripts are known before the memory ends
	s.ok(s.c.Signal(s.ctx, q, id, "early", nil))
	server.Config("maxmemory", "1")
	s.ok(c.Save(s.ctx, "page", 7))
	s.wantPage(c, 7)
	s.wait(n, c)
	s.wantError("a signal", s.c.Signal(s.ctx, q, id, "go", nil), ErrFull)
	if r := s.record(id); r.WaitsFor != "go" {
		t.Errorf("%s, waits for %q", r.State, r.WaitsFor)
	}
}

// losing drops the replies to the next calls.
type losing struct{ left *int }

func (losing) DialHook(next redis.DialHook) redis.DialHook { return next }

func (losing) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (l losing) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if err == nil && *l.left > 0 {
			*l.left--
			return errors.New("connection reset")
		}
		return err
	}
}

func TestSaveRepeatsAndSpendsNoAttempt(t *testing.T) {
	t.Parallel()
	rdb, lost := redistest.Dedicated(t).Client(t), 0
	rdb.AddHook(losing{&lost})
	s := newSpace(t, rdb, "redis-server", nil)
	s.add(JobOptions{})
	c := s.one(s.session("n-1"))
	lost = 2
	s.ok(c.Save(s.ctx, "page", 7))
	if lost != 0 || !jobrun.HasAdvanced(c) {
		t.Errorf("%d losses are left; advanced: %v", lost, jobrun.HasAdvanced(c))
	}

	over, cancel := context.WithCancelCause(s.ctx)
	cancel(ErrTimeout)
	s.ok(c.Save(over, "page", 8))
	s.wantPage(c, 8)
	lost = 2
	result := c.Judge("n", ErrTimeout, c.Save(over, "page", 9))
	if result.Verb != jobdata.OutcomeRelease || lost != 1 {
		t.Errorf("%v, with %d losses left", result.Verb, lost)
	}
}

// BenchmarkSave saves a cursor, beside a PING on the same connection.
func BenchmarkSave(b *testing.B) {
	server := redistest.Dedicated(b)
	rdb := server.Client(b)
	client, err := New(rdb, Options{})
	s := &space{t: b, ctx: b.Context(), rdb: rdb, c: client}
	s.ok(err)
	s.add(JobOptions{})
	c := s.one(s.session("n-1"))
	s.ok(c.Save(s.ctx, "page", -1))
	var pings time.Duration
	before := rdb.PoolStats().Hits
	for page := 0; b.Loop(); page++ {
		s.ok(c.Save(s.ctx, "page", page))
	}
	b.ReportMetric(float64(rdb.PoolStats().Hits-before)/float64(b.N), "round-trips/op")
	for range b.N {
		began := time.Now()
		s.ok(rdb.Ping(s.ctx).Err())
		pings += time.Since(began)
	}
	b.ReportMetric(float64(pings)/float64(b.N), "ns/ping")
}
