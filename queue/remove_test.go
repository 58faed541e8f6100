package queue

import (
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// everywhere puts a job into each state, called by it, with this retention and
// either a chosen or a generated id.
func (s *space) everywhere(retention time.Duration, chosen bool) map[State]string {
	s.t.Helper()
	n, out := s.session("n-"+rand.Text()), map[State]string{}
	add := func(state State, o JobOptions) {
		if o.Retention = retention; chosen {
			o.ID = fmt.Sprint(state, "-", retention)
		}
		out[state] = s.add(o)
	}
	add(Dead, JobOptions{})
	s.settle(n, s.one(n).Settle("n", Discard(errBroke)))
	add(Completed, JobOptions{})
	s.settle(n, s.one(n).Settle("n", nil))
	add(Cancelled, JobOptions{})
	_, err := s.c.Cancel(s.ctx, q, out[Cancelled])
	s.ok(err)
	add(Active, JobOptions{})
	s.one(n)
	add(Delayed, JobOptions{Delay: time.Hour})
	add(Waiting, JobOptions{})
	return out
}

// TestC097: a job is removed in each state, with nothing of it left but a chosen
// id.
// Case C097.
func TestAJobIsRemovedInEachState(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for state, id := range s.everywhere(time.Hour, false) {
			if state == Active {
				if _, err := s.c.Remove(s.ctx, q, id, false); !errors.Is(err, ErrWrongState) {
					t.Errorf("an active job without force: %v", err)
				}
				s.wantState(id, Active)
			}
			if had, err := s.c.Remove(s.ctx, q, id, state == Active); err != nil || had != state {
				t.Errorf("%s: removed from %s, %v", state, had, err)
			}
			if _, err := s.c.Remove(s.ctx, q, id, true); !errors.Is(err, ErrNoJob) {
				t.Errorf("%s again: %v", state, err)
			}
		}
		for _, key := range []string{"jobs", "tries", "waiting", "delayed", "active", "dead", "completed", "cancelled", "cancels"} {
			if s.rdb.Exists(s.ctx, s.key(key)).Val() != 0 {
				t.Errorf("%s is left: %s", key, s.dump(s.key(key)))
			}
		}
		if got := s.totals().Removed; got != 6 {
			t.Errorf("%d removed, want 6", got)
		}
		for state, id := range s.everywhere(time.Hour, true) {
			if had, err := s.c.Remove(s.ctx, q, id, true); err != nil || had != state {
				t.Errorf("%s: removed from %s, %v", state, had, err)
			}
			s.wantReserved(id, state, noon)
			if _, err := s.c.Remove(s.ctx, q, id, true); !errors.Is(err, ErrWrongState) {
				t.Errorf("%s, when only the id is left: %v", state, err)
			}
		}
		s.pass(jobdata.KeepIDFor)
		_, err := sweepstore.Of(s.c.store).Trim(s.ctx, q, s.epoch("n-9"), sweepstore.TrimCursor{})
		s.ok(err)
		if left := s.conserved(); left != 0 {
			t.Errorf("%d jobs are left after 10 minutes", left)
		}
	})
}

// TestC008: a job is removed while it runs. What its handler says afterwards
// changes nothing, and its id is free when its memory is over.
// Case C008.
func TestAForcedRemovalIsNotUndoneByALateEnd(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-9")
		for name, err := range map[string]error{"ok": nil, "fails": errBroke, "discards": Discard(errBroke), "snoozes": Snooze(time.Second)} {
			for _, retention := range []time.Duration{0, time.Hour} {
				id := fmt.Sprint(name, retention)
				s.add(JobOptions{ID: id, Retention: retention})
				c := s.one(n)
				s.rdb.SAdd(s.ctx, s.key("cancels"), id)
				if had, err := s.c.Remove(s.ctx, q, id, true); err != nil || had != Active {
					t.Fatalf("%s: %s, %v", id, had, err)
				}
				before := s.snapshot()
				if v := s.settle(n, c.Settle("n", err)); v != "S" {
					t.Errorf("%s: verdict %s", id, v)
				}
				after := s.snapshot()
				for _, k := range []string{"jobs", "tries", "waiting", "delayed", "active", "dead", "completed", "cancels"} {
					if before[k] != after[k] {
						t.Errorf("%s: the late end changed %s to %s", id, k, after[k])
					}
				}
				s.pass(jobdata.KeepIDFor)
				_, err := sweepstore.Of(s.c.store).Trim(s.ctx, q, epoch, sweepstore.TrimCursor{})
				s.ok(err)
				s.add(JobOptions{ID: id})
				if c = s.one(n); c.ID != id || c.Attempt != 1 {
					t.Errorf("enqueued again it runs as %s, attempt %d", c.ID, c.Attempt)
				}
				s.settle(n, c.Settle("n", nil))
				s.wantState(id, Completed) // and not cancelled, by a mark that was left
			}
		}
	})
}

// TestC097: removals race with claims, of the living and of the dead.
// Case C097.
func TestRemovalsRaceWithClaims(t *testing.T) {
	testkit.Slow(t)
	both(t, func(t *testing.T, s *space) {
		const count = 200
		s.setTime(time.Time{})
		var all []string
		for i := range count {
			all = append(all, s.add(JobOptions{Retention: time.Hour, Priority: Priority(i % 10)}))
		}
		n := s.session("n-1")
		var wg sync.WaitGroup
		ran := 0
		wg.Go(func() {
			for ran < count {
				x, err := n.Fetch(s.ctx, q, jobrun.Fetch{Want: 7})
				if err != nil || len(x.Claims) == 0 {
					return
				}
				var ends []*jobrun.Result
				for _, c := range x.Claims {
					ends = append(ends, c.Settle("n", nil))
				}
				ran += len(ends)
				if _, err := n.Fetch(s.ctx, q, jobrun.Fetch{Settle: ends}); err != nil {
					t.Error(err)
				}
			}
		})
		removed := 0
		var mu sync.Mutex
		for part := range 4 {
			wg.Go(func() {
				for i := part; i < count; i += 4 {
					_, err := s.c.Remove(s.ctx, q, all[i], true)
					if err != nil {
						t.Errorf("%s: %v", all[i], err)
					}
					mu.Lock()
					removed++
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		if left := s.conserved(); left != 0 || removed != count || s.totals().Removed != count {
			t.Errorf("%d removed, %d by the counter, %d left", removed, s.totals().Removed, left)
		}
		s.adds("j")
		s.one(s.session("dead-1"))
		s.reclaim(s.epoch("n-9"), "dead-1")
		if had, err := s.c.Remove(s.ctx, q, "j", false); err != nil || had != Waiting {
			t.Errorf("after the death of its owner: %s, %v", had, err)
		}
	})
}
