package queue

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

func (s *space) rescheduleAll(state State, f Filter, due bulkstore.DueTime) Progress {
	s.t.Helper()
	return s.finalProgress(s.c.EditAll(s.ctx, q, state, private.Within(f, bulkstore.Scope{Due: &due}), Edit{}))
}

func TestOnlyRetriesRunNow(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.add(JobOptions{ID: "retry", Backoff: Backoff{Base: 4 * time.Hour}})
		s.settle(n, s.one(n).Settle("n", errBroke))
		s.add(JobOptions{ID: "planned", Delay: time.Hour})
		s.rescheduleAll(Delayed, Filter{HasFailed: new(true)}, bulkstore.DueTime{})
		s.wantWaiting("retry")
		s.wantState("planned", Delayed)
	})
}

func TestARescheduleSpreadsEachJobOnce(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		all := s.addEach(250, func(i int) Request {
			return Request{Kind: "k", JobOptions: JobOptions{Delay: time.Duration(i+1) * time.Millisecond}}
		})
		if p := s.rescheduleAll(Unfinished, Filter{}, bulkstore.DueTime{Delay: time.Minute, Over: 250 * time.Second}); p.Done != 250 {
			t.Errorf("%d jobs are rescheduled, want 250", p.Done)
		}
		for i, id := range all {
			if got, want := s.record(id).DueAt, noon.Add(time.Minute+time.Duration(i)*time.Second); !got.Equal(want) {
				t.Fatalf("job %d is due at %v, want %v", i, got, want)
			}
		}
	})
}

func TestARescheduleKeepsTheOrderOfAGroup(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		all := s.addEach(150, func(i int) Request { // a listing sorts them the other way
			return Request{Kind: "k", JobOptions: JobOptions{ID: fmt.Sprint(999 - i), Delay: time.Hour, Group: "g", Order: OrderSkipDead}}
		})
		s.rescheduleAll(Delayed, Filter{}, bulkstore.DueTime{})
		s.wantWaiting(strings.Join(all, " "))
		if p := s.rescheduleAll(Waiting, Filter{}, bulkstore.DueTime{Delay: time.Hour}); len(p.Failed) != 150 || !slices.Equal(s.members("waiting"), all) {
			t.Errorf("%d waiting ordered jobs refuse a delay, want all", len(p.Failed))
		}
	})
}
