package queue

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

const otherQueue = "other"

// beginMove takes the first steps of a move of some jobs, as a command does that is then killed.
func (s *space) beginMove(steps int, ids ...string) store.Transfer {
	s.t.Helper()
	run := s.c.jobs.NewEditor(s.ctx, q, Edit{Queue: otherQueue, Kind: "new"}.change())
	s.ok(run.FindRoom(s.ctx))
	_, err := run.Park(s.ctx, "", "token", ids)
	s.ok(err)
	all, err := s.c.store.Transfers(s.ctx, q)
	s.ok(err)
	if steps > 1 {
		args, _, err := s.c.store.ArriveArgs(s.ctx, all[0])
		s.ok(err)
		s.ok(s.c.store.AddQueues(s.ctx, otherQueue))
		_, err = s.c.sender.Do(s.ctx, otherQueue, sender.Command{Script: store.ArriveScript, Args: args})
		s.ok(err)
	}
	return all[0]
}

func (s *space) waitingIn(queue string) string {
	s.t.Helper()
	list, err := membersOf(s.ctx, s.rdb, func(what string) string { return s.c.store.Keys.Of(queue, what) }, "waiting")
	s.ok(err)
	return strings.Join(list, " ")
}

func (s *space) wantNoTransfer() {
	s.t.Helper()
	if s.rdb.Exists(s.ctx, s.key("transfers")).Val() > 0 || s.rdb.HExists(s.ctx, s.key("meta"), "transfers").Val() {
		s.t.Error("a transfer is unfinished")
	}
}

func TestARepeatFinishesAMove(t *testing.T) {
	for name, tt := range map[string]struct {
		steps  int
		repeat func(s *space) error
	}{
		"by id, after one step":     {1, func(s *space) error { _, err := s.c.Edit(s.ctx, q, "b", Edit{Queue: otherQueue}); return err }},
		"by id, after two steps":    {2, func(s *space) error { _, err := s.c.Edit(s.ctx, q, "b", Edit{Queue: otherQueue}); return err }},
		"by id, in the other queue": {2, func(s *space) error { _, err := s.c.Edit(s.ctx, otherQueue, "b", Edit{Queue: otherQueue}); return err }},
		"by filter": {1, func(s *space) error {
			if p := s.finalProgress(s.c.EditAll(s.ctx, q, Unfinished, Filter{}, Edit{Queue: otherQueue})); p.Done != 3 {
				return errors.New("the finished jobs are not counted")
			}
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				s.adds("c", "b", "a")
				s.beginMove(tt.steps, "c", "b", "a")
				s.wantWaiting("")
				s.pass(40 * 24 * time.Hour)
				s.ok(tt.repeat(s))
				if got := s.waitingIn(otherQueue); got != "c b a" {
					t.Errorf("the other queue has %q, want c b a", got)
				}
				s.wantNoTransfer()
				s.conserved()
			})
		})
	}
}

func TestAJobThatHasArrivedAndEndedDoesNotArriveAgain(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		id := s.add(JobOptions{})
		transfer := s.beginMove(2, id)
		late, _, err := s.c.store.ArriveArgs(s.ctx, transfer)
		s.ok(err)
		_, err = s.c.Remove(s.ctx, otherQueue, id, false)
		s.ok(err)
		if err := s.c.RemoveQueue(s.ctx, otherQueue); !errors.Is(err, ErrWrongState) {
			t.Errorf("the removal of a queue with open receipts gives %v", err)
		}
		s.edit(id, Edit{Queue: otherQueue})
		for _, wait := range []time.Duration{time.Minute, time.Hour} { // a caller who had read the job too
			s.pass(wait)
			s.ok(s.c.store.ShortenReceipts(s.ctx, otherQueue, []string{"deletes expired ones"}))
			_, _ = s.c.sender.Do(s.ctx, otherQueue, sender.Command{Script: store.ArriveScript, Args: late})
			if got := s.waitingIn(otherQueue); got != "" {
				t.Errorf("after %v the job has arrived again", wait)
			}
		}
		if s.conserved() != 0 {
			t.Error("the old queue still has the id")
		}
	})
}

func TestAJobReturnsUnchangedIfItsIDIsTakenMeanwhile(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.adds("a", "b")
		s.beginMove(1, "a", "b")
		s.add(JobOptions{ID: "a", Queue: otherQueue})
		if _, err := s.c.Edit(s.ctx, q, "a", Edit{Queue: otherQueue}); !errors.Is(err, ErrExists) {
			t.Errorf("the move gives %v", err)
		}
		if got := s.waitingIn(otherQueue); got != "a b" || s.record("a").Kind != "k" {
			t.Errorf("the other queue has %q, and the job the kind %s", got, s.record("a").Kind)
		}
		s.wantWaiting("a")
		s.wantNoTransfer()
		s.conserved()
	})
}

// The id of a removed job stays in completed if the job had completed.
func TestAMovedJobOutlivesTheReservedIDThatItReplaces(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.add(JobOptions{ID: "a", Retention: time.Hour})
		s.settle(n, s.one(n).Settle("n", nil))
		_, err := s.c.Remove(s.ctx, q, "a", false)
		s.ok(err)
		s.add(JobOptions{ID: "a", Queue: otherQueue})
		_, err = s.c.Edit(s.ctx, otherQueue, "a", Edit{Queue: q})
		s.ok(err)
		s.pass(time.Hour)
		s.trim(s.epoch("n-0"))
		s.wantState("a", Waiting)
		s.conserved()
	})
}

func TestAMovedJobKeepsItsIDTakenAndCanComeBack(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.adds("a")
		s.beginMove(2, "a")
		if _, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{Queue: q, ID: "a"}}); !errors.Is(err, ErrExists) {
			t.Errorf("a repeated enqueue gives %v", err)
		}
		if _, err := s.c.Job(s.ctx, q, "a"); !errors.Is(err, ErrNoJob) || !strings.Contains(err.Error(), "moved to queue other") {
			t.Errorf("the old queue says %v", err)
		}
		if homes, _ := s.c.store.FindQueues(s.ctx, "a"); homes[0][0] != otherQueue {
			t.Errorf("the queues of the job are %v, want the new one first", homes)
		}
		_, err := s.c.Edit(s.ctx, otherQueue, "a", Edit{Queue: q})
		s.ok(err)
		s.wantWaiting("a")
		s.wantNoTransfer()
		s.conserved()
	})
}
