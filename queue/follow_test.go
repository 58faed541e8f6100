package queue

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

var callsByID = map[string]func(ctx context.Context, c *Client, queue, id string) error{
	"cancel": func(ctx context.Context, c *Client, queue, id string) error {
		_, err := c.Cancel(ctx, queue, id)
		return err
	},
	"remove": func(ctx context.Context, c *Client, queue, id string) error {
		_, err := c.Remove(ctx, queue, id, false)
		return err
	},
	"reschedule": func(ctx context.Context, c *Client, queue, id string) error {
		_, err := c.Reschedule(ctx, queue, id, 0, time.Time{})
		return err
	},
	"edit": func(ctx context.Context, c *Client, queue, id string) error {
		_, err := c.Edit(ctx, queue, id, Edit{Priority: Priority(1)})
		return err
	},
	"signal": func(ctx context.Context, c *Client, queue, id string) error {
		return c.Signal(ctx, queue, id, "go", nil)
	},
}

// forget lets the reserved ids of a queue expire.
func (s *space) forget(queue string) {
	s.t.Helper()
	s.pass(jobdata.KeepIDFor + time.Second)
	_, err := sweepstore.Of(s.c.store).Trim(s.ctx, queue, 1, sweepstore.TrimCursor{})
	s.ok(err)
}

func TestACallByIDFollowsItsJob(t *testing.T) {
	ways := map[string]func(s *space, id string) (home string){
		"on its way": func(s *space, id string) string { s.beginMove(1, id); return otherQueue },
		"in both":    func(s *space, id string) string { s.beginMove(2, id); return otherQueue },
		"just moved": func(s *space, id string) string { s.edit(id, Edit{Queue: otherQueue}); return otherQueue },
		"moved twice, long ago, from a removed queue": func(s *space, id string) string {
			s.edit(id, Edit{Queue: otherQueue})
			s.edit(id, Edit{Queue: "third"})
			s.forget(q)
			s.forget(otherQueue)
			s.ok(s.c.RemoveQueue(s.ctx, q))
			if ttl := s.rdb.TTL(s.ctx, s.key("meta")).Val(); ttl > 0 {
				s.t.Errorf("the list of targets expires in %v", ttl)
			}
			return "third"
		},
	}
	both(t, func(t *testing.T, s *space) {
		for way, move := range ways {
			for name, call := range callsByID {
				for _, chosen := range []string{"", "mine"} {
					s.reset()
					id := s.add(JobOptions{ID: chosen, Delay: 24 * time.Hour})
					home, found := move(s, id), ""
					hidden := call(s.ctx, private.WithReach(s.c, store.Reach{MayUse: func(queue string) bool { return queue == q }}), q, id)
					if moved, ok := errors.AsType[*store.MovedError](hidden); !ok || moved.Queue != "" {
						t.Errorf("%s of %q, %s, without a right there: %v", name, chosen, way, hidden)
					}
					if err := call(s.ctx, private.WithReach(s.c, store.ReportQueue(&found)), q, id); err != nil || found != home {
						t.Errorf("%s of %q, %s: %v in queue %q", name, chosen, way, err, found)
					}
				}
			}
		}
	})
}

func TestACallInTheNewQueueReachesAJobOnItsWay(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for name, call := range callsByID {
			s.reset()
			id := s.add(JobOptions{})
			s.beginMove(1, id)
			if err := call(s.ctx, s.c, otherQueue, id); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			s.wantNoTransfer()
		}
	})
}

func TestAnotherJobWithTheSameIDIsNotTakenForAMovedOne(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.add(JobOptions{ID: "moved"})
		s.add(JobOptions{ID: "stranger", Queue: otherQueue})
		s.edit("moved", Edit{Queue: otherQueue})
		s.forget(q)
		if _, err := s.c.Cancel(s.ctx, q, "stranger"); !errors.Is(err, ErrNoJob) {
			t.Errorf("a cancel of a job that never was in the queue: %v", err)
		}
		s.add(JobOptions{ID: "moved"})
		if _, err := s.c.Cancel(s.ctx, q, "moved"); err != nil {
			t.Errorf("a cancel of the new job: %v", err)
		}
		if _, err := s.c.Cancel(s.ctx, q, "moved"); !errors.Is(err, ErrWrongState) {
			t.Errorf("a second cancel: %v", err)
		}
		if got := s.waitingIn(otherQueue); got != "stranger moved" {
			t.Errorf("%q wait in the other queue", got)
		}
	})
}

func TestAWaitAndARetryFollowTheirJob(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, id := s.session("n-1"), s.add(JobOptions{MaxAttempts: 1, Await: true})
		s.settle(n, s.one(n).Settle("n", errBroke))
		s.edit(id, Edit{Queue: otherQueue})
		s.ok(s.c.Retry(s.ctx, q, []string{id})[0].Err)
		ended := make(chan Record)
		go func() {
			r, _ := s.c.Wait(s.ctx, q, id)
			ended <- r
		}()
		s.edit(id, Edit{Queue: "third"})
		s.ok(callsByID["cancel"](s.ctx, s.c, q, id))
		if r := <-ended; r.State != Cancelled || r.Queue != "third" {
			t.Errorf("the wait returns a job that is %q in queue %q", r.State, r.Queue)
		}
	})
}
