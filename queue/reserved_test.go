package queue

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// wantReserved checks that only the id is left of a job that has ended in a state at a time.
func (s *space) wantReserved(id string, was State, ended time.Time) {
	s.t.Helper()
	place := map[bool]string{true: "completed", false: "cancelled"}[was == Completed]
	until, body := s.rdb.ZScore(s.ctx, s.key(place), id).Val(), s.rdb.HGet(s.ctx, s.key("jobs"), id).Val()
	if int64(until) != ended.Add(jobdata.KeepIDFor).UnixMilli() || !strings.HasSuffix(body, " z\n") || s.rdb.HExists(s.ctx, s.key("tries"), id).Val() {
		s.t.Errorf("job %s, which was %s, is in %s until %v with the body %q", id, was, place, until, body)
	}
	s.wantState(id, "")
}

func TestARemovedJobIsNoJobAndAnEnqueueUnderItsIDFails(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for _, e := range endings {
		if e.to != removed {
			continue
		}
		for _, o := range []JobOptions{{ID: "r17"}, {ID: "r17", Await: true, Retention: time.Hour}} {
			t.Run(e.name, func(t *testing.T) {
				s := newSpace(t, sharedRedis(t), "redis-server", nil)
				e.end(s.jobIn(e.from, merge([]JobOptions{o, e.options})))
				if r, err := s.c.Job(s.ctx, q, o.ID); !errors.Is(err, ErrNoJob) {
					t.Errorf("it reads as %q, %v", r.State, err)
				}
				if _, err := Await[int](s.ctx, s.c, o.ID); !errors.Is(err, ErrNoJob) {
					t.Errorf("Await: %v", err)
				}
				for _, state := range jobdata.States {
					for r, err := range s.c.Jobs(s.ctx, q, state) {
						t.Errorf("it is listed as %q, %v", r.State, err)
					}
				}
				if done := s.members("completed"); len(done) > 0 {
					t.Errorf("%v count as completed", done)
				}
				o.Queue = q
				if _, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: o}); !errors.Is(err, ErrReserved) || errors.Is(err, ErrExists) || IsUnknown(err) {
					t.Errorf("an enqueue under its id: %v, want ErrReserved alone", err)
				}
				s.pass(jobdata.KeepIDFor)
				_, err := sweepstore.Of(s.c.store).Trim(s.ctx, q, 1, sweepstore.TrimCursor{})
				s.ok(err)
				s.wantState(s.add(o), Waiting)
			})
		}
	}
}
