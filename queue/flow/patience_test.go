package flow_test

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

// lateReply is a hook. Redis executes each call, but the reply to one comes too late.
type lateReply struct {
	left atomic.Int64 // calls up to that one
	hit  redis.Cmder
}

func (*lateReply) DialHook(next redis.DialHook) redis.DialHook { return next }

func (l *lateReply) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return l.after(next(ctx, cmd), cmd) }
}

func (l *lateReply) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { return l.after(next(ctx, cmds), cmds...) }
}

func (l *lateReply) after(err error, cmds ...redis.Cmder) error {
	if l.left.Add(-1) != 0 {
		return err
	}
	l.hit = cmds[0]
	err = &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}
	for _, cmd := range cmds {
		cmd.SetErr(err)
	}
	return err
}

func errorOf[T any](_ T, err error) error { return err }

// patientCalls are made by a new client, in the space of spaceWithJobs.
var patientCalls = map[string]func(s *space) error{
	"enqueue": func(s *space) error { return errorOf(work.Enqueue(s.ctx, s.c, 1)) },
	"enqueue into a removed queue": func(s *space) error {
		return errorOf(work.Enqueue(s.ctx, s.c, 1, queue.JobOptions{Queue: "removed"}))
	},
	"cancel": func(s *space) error { return errorOf(s.c.Cancel(s.ctx, "default", "waits")) },
	"remove": func(s *space) error { return errorOf(s.c.Remove(s.ctx, "default", "waits", false)) },
	"reschedule": func(s *space) error {
		return errorOf(s.c.Reschedule(s.ctx, "default", "waits", time.Hour, time.Time{}))
	},
	"edit":           func(s *space) error { return errorOf(s.c.Edit(s.ctx, "default", "waits", queue.Edit{Kind: "k"})) },
	"move":           func(s *space) error { return errorOf(s.c.Edit(s.ctx, "default", "waits", queue.Edit{Queue: "q"})) },
	"retry":          func(s *space) error { return s.c.Retry(s.ctx, "default", []string{"dead"})[0].Err },
	"wait":           func(s *space) error { return errorOf(s.c.Wait(s.ctx, "default", "dead")) },
	"pause":          func(s *space) error { return s.c.Pause(s.ctx, "default") },
	"signal":         func(s *space) error { return s.c.Signal(s.ctx, "default", "waits", "go", 1) },
	"set a capacity": func(s *space) error { return s.c.SetLimits(s.ctx, "default", queue.Limits{Capacity: new(5)}) },
	"start a flow": func(s *space) error {
		return errorOf(flow.Start(s.ctx, s.c, flow.Flow{Steps: []flow.Step{flow.Job("a", work, 1)}}))
	},
	"cancel a flow": func(s *space) error { return flow.Cancel(s.ctx, s.c, "runs") },
}

// spaceWithJobs has the jobs "dead" and "waits", the flow "runs", and once had the queue "removed".
func spaceWithJobs(t *testing.T) *space {
	s := spaceOn(t, redistest.URL(t))
	for _, id := range []string{"dead", "waits"} {
		testkit.Must(work.Enqueue(s.ctx, s.c, 1, queue.JobOptions{ID: id, MaxAttempts: 1}))
	}
	session := testkit.Must(jobrun.NewSession(store.Of(s.c), "n1-a"))
	claim := testkit.Must(session.Fetch(s.ctx, "default", jobrun.Fetch{Want: 1})).Claims[0]
	testkit.Must(session.Fetch(s.ctx, "default", jobrun.Fetch{Settle: []*jobrun.Result{claim.Settle("n1", os.ErrInvalid)}}))
	testkit.Must(flow.Start(s.ctx, s.c, flow.Flow{ID: "runs", Steps: []flow.Step{flow.Job("a", work, 1)}}))
	s.ok(s.c.CreateQueue(s.ctx, "removed"))
	s.ok(s.c.RemoveQueue(s.ctx, "removed"))
	s.ok(s.c.Close())
	s.c = testkit.Must(queue.New(s.rdb, queue.Options{Prefix: s.prefix}))
	return s
}

// A command is repeated for Options.Patience. So must be each call that comes before it.
func TestNoSingleLateReplyFailsACall(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		for name, call := range patientCalls {
			for nth, wasHit := int64(1), true; wasHit; nth++ {
				s, late := spaceWithJobs(t), new(lateReply)
				late.left.Store(nth)
				s.rdb.AddHook(late)
				err := call(s)
				s.ok(s.c.Close())
				if err != nil {
					t.Errorf("%s, with a late reply to %.150v: %v", name, late.hit, err)
				}
				wasHit = late.hit != nil
			}
		}
	})
}

func TestAFirstEnqueueWaitsForAFrozenRedisButNotForEver(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		server := redistest.Dedicated(t)
		enqueue := func() (time.Duration, error) {
			s, began := spaceOn(t, server.URL()), time.Now()
			_, err := work.Enqueue(s.ctx, s.c, 1)
			return time.Since(began), err
		}
		server.Pause()
		if took, err := enqueue(); store.Cause(err) != "unreachable" || took < 10*time.Second || took > 17*time.Second {
			t.Errorf("while Redis stays frozen: %v after %v", err, took)
		}
		stored := make(chan error)
		go func() { stored <- errorOf(enqueue()) }()
		time.Sleep(4 * time.Second) // virtual
		server.Resume()
		testkit.Check(t, <-stored)
		server.Kill()
		if took, err := enqueue(); store.Cause(err) != "unreachable" || took > time.Second {
			t.Errorf("while Redis refuses connections: %v after %v", err, took)
		}
	})
}

func TestAnEnqueueBehindOneThatGivesUpDoesNotWaitAsLongAgain(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		server := redistest.Dedicated(t)
		s := spaceOn(t, server.URL())
		server.Pause()
		go func() { _, _ = work.Enqueue(s.ctx, s.c, 1) }()
		time.Sleep(time.Second) // virtual
		began := time.Now()
		if _, err := work.Enqueue(s.ctx, s.c, 2); err == nil || time.Since(began) > 17*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
