package queue

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// die does what a sweeper does about a session that held some jobs.
func (s *space) die(epoch int64, session string) {
	s.t.Helper()
	marked, err := sweepstore.Of(s.c.store).Reclaim(s.ctx, q, epoch, session, jobdata.NodeName(session), nil)
	s.ok(err)
	var ids []string
	for id, err := range sweepstore.Of(s.c.store).HeldBy(s.ctx, q, session) {
		s.ok(err)
		ids = append(ids, id)
	}
	var culprit jobdata.JobRef
	if !marked.Known {
		culprit = s.c.store.Culprit(s.ctx, map[string][]string{q: ids})
	}
	_, err = sweepstore.Of(s.c.store).ReclaimBlaming(s.ctx, culprit, q, epoch, session, jobdata.NodeName(session), ids)
	s.ok(err)
}

// wantCrashes checks how a job stands after some deaths of nodes.
func (s *space) wantCrashes(id string, state State, attempts, failures, stalls int, text string) {
	s.t.Helper()
	r := s.record(id)
	if r.State != state || r.Attempts != attempts || r.Failures != failures || r.Stalls != stalls {
		s.t.Errorf("%s is %s with %d attempts spent, %d failures, %d stalls; want %s, %d, %d, %d",
			id, r.State, r.Attempts, r.Failures, r.Stalls, state, attempts, failures, stalls)
	}
	if len(r.Errors) == 0 || r.Errors[0].Reason != ReasonStalled || !strings.HasPrefix(r.Errors[0].Error, text) {
		s.t.Errorf("%s has the errors %+v, want %q", id, r.Errors, text)
	}
}

const (
	guilty   = "the only suspect when the node died"
	innocent = "its node died"
	unproven = "not the only suspect when the node died"
	once     = "may run only once, and the node died"
)

// Two jobs run at the deaths of two nodes, a third one at the second death alone: no
// attempt is spent. When one of them then runs at a death without the others, it did it.
func TestACrashCostsTheJobThatCausedItAndNoOther(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch := s.epoch("n-9")
		for _, id := range []string{"poison", "good", "late"} {
			s.add(JobOptions{ID: id, MaxAttempts: 2})
		}
		s.claim(s.session("n-1"), 2)
		s.die(epoch, "n-1")
		s.wantCrashes("poison", Waiting, 0, 0, 1, innocent)
		s.claim(s.session("n-2"), 3)
		s.die(epoch, "n-2")
		s.wantCrashes("good", Waiting, 0, 0, 2, innocent)
		s.wantCrashes("late", Waiting, 0, 0, 1, innocent)

		n := s.session("n-3")
		claims := s.exchange(n, jobrun.Fetch{Want: 3, Suspects: jobrun.Room{Free: 2, All: 2}}).Claims
		for _, c := range claims {
			if c.Attempt != 1 {
				t.Errorf("%s runs as attempt %d after crashes that were not its own", c.ID, c.Attempt)
			}
			if c.ID != "poison" {
				s.settle(n, c.Settle("n", nil))
			}
		}
		s.die(epoch, "n-3")
		s.wantCrashes("poison", Dead, 3, 0, 3, guilty)
		if r := s.record("poison"); strings.Contains(r.Errors[2].Error, "no attempt") {
			t.Errorf("its first crash counts by now, but says %q", r.Errors[2].Error)
		}
		if got := s.totals(); got.Completed != 2 || got.Dead != 1 || got.Stalled != 6 {
			t.Errorf("totals %+v", got)
		}
	})
}

func TestAJobThatCrashesAloneHasItsAttemptsAndNoMore(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch := s.epoch("n-9")
		for _, attempts := range []int{1, 2, 3, 4} {
			id := fmt.Sprint("j", attempts)
			s.add(JobOptions{ID: id, MaxAttempts: attempts})
			for crash := range attempts {
				s.wantState(id, Waiting)
				name := fmt.Sprintf("n-%d-%d", attempts, crash)
				s.one(s.session(name))
				s.die(epoch, name)
				s.pass(time.Minute)
				s.promote(epoch)
			}
			want := guilty
			if attempts == 1 {
				want = once
			}
			s.wantCrashes(id, Dead, attempts, 0, attempts, want)
		}
	})
}

func TestAFailureAfterACrashIsTheFirstAttempt(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch := s.epoch("n-9")
		s.add(JobOptions{ID: "j", MaxAttempts: 3})
		s.one(s.session("n-1"))
		s.die(epoch, "n-1")
		n := s.session("n-2")
		s.settle(n, s.one(n).Settle("n", RetryIn(0, errBroke)))
		if r := s.record("j"); r.Attempts != 1 || r.Failures != 1 || r.Stalls != 1 || r.Errors[0].Attempt != 1 {
			t.Errorf("after a crash and a failure: %+v", r)
		}
		s.promote(epoch)
		s.one(n)
		s.die(epoch, "n-2") // alone, at two deaths
		s.wantCrashes("j", Dead, 3, 1, 2, guilty)
	})
}

// Jobs that no death tells apart are not tried without end.
func TestAJobIsDeadAfterFiveCrashesMoreThanItHasAttempts(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch := s.epoch("n-9")
		for _, id := range []string{"a", "b"} {
			s.add(JobOptions{ID: id, MaxAttempts: 2})
		}
		for crash := range 7 {
			name := fmt.Sprint("n-", crash)
			if got := s.exchange(s.session(name), jobrun.Fetch{Want: 2, Suspects: jobrun.Room{Free: 2, All: 1}}).Claims; len(got) != 2 {
				t.Fatalf("%d jobs for the node of death %d", len(got), crash+1)
			}
			s.die(epoch, name)
			if r := s.record("a"); crash >= 2 && crash < 6 && r.DueAt.Sub(s.now) != time.Duration(crash*crash)*time.Second {
				t.Errorf("waits %v after death %d", r.DueAt.Sub(s.now), crash+1)
			}
			s.pass(time.Minute)
			s.promote(epoch)
		}
		s.wantCrashes("a", Dead, 7, 0, 7, unproven)
		s.wantCrashes("b", Dead, 7, 0, 7, unproven)
	})
}

// A sweeper that died left one job of the session: nobody knows what ran beside it.
func TestNobodyIsBlamedForWhatIsLeftOfASession(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch := s.epoch("n-9")
		s.adds("first", "second")
		for _, name := range []string{"n-1", "n-2"} {
			s.claim(s.session(name), 2)
			if name == "n-2" {
				_, err := sweepstore.Of(s.c.store).Reclaim(s.ctx, q, epoch, name, "n", []string{"first"})
				s.ok(err)
			}
			s.die(epoch, name)
		}
		s.wantCrashes("second", Waiting, 0, 0, 2, innocent)
	})
}

// What an older release wrote: its crashes were counted as attempts.
func TestCrashesThatAnOlderReleaseCountedAreNotCountedAgain(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch := s.epoch("n-9")
		s.add(JobOptions{ID: "j", MaxAttempts: 4})
		s.ok(s.rdb.HSet(s.ctx, s.key("tries"), "j", "2 1 0 2\n9 2 n failed \"x\"\n8 1 n stalled \"the node died or was cut off in the middle of this attempt\"").Err())
		if r := s.record("j"); r.Attempts != 2 || r.Failures != 1 || r.Stalls != 1 {
			t.Errorf("read as %+v", r)
		}
		s.one(s.session("n-1"))
		s.die(epoch, "n-1")
		s.wantCrashes("j", Waiting, 3, 1, 2, guilty)
	})
}

func TestANodeTakesAsManySuspectsAsItHasPlaces(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for id, stalls := range map[string]int{"a": 2, "b": 3, "c": 4, "good": 1} {
			s.add(JobOptions{ID: id, Priority: Priority(9 - int(id[0]-'a')), MaxAttempts: 9})
			s.ok(s.rdb.HSet(s.ctx, s.key("tries"), id, fmt.Sprintf("0 %d 0 0", stalls)).Err())
		}
		for _, tt := range []struct {
			room jobrun.Room
			want string
		}{{jobrun.Room{}, "good"}, {jobrun.Room{Free: 0, All: 4}, "good"}, {jobrun.Room{Free: 3, All: 4}, "a b good"}, {jobrun.Room{Free: 4, All: 4}, "a b good"}, {jobrun.Room{Free: 1, All: 1}, "a good"}, {jobrun.Room{Free: 2, All: 4}, "a good"}} {
			n := s.session("n-1")
			n.Sequence(q).N = s.now.UnixMilli()
			x := s.exchange(n, jobrun.Fetch{Want: 10, Suspects: tt.room})
			if got := ids(x.Claims); got != tt.want {
				t.Errorf("with %+v: claimed %q, want %q", tt.room, got, tt.want)
			}
			if x.Next != 25*time.Millisecond || s.rdb.LLen(s.ctx, s.key("poke")).Val() != 1 {
				t.Errorf("the next one is looked at in %v, and the sweeper has to know", x.Next)
			}
			slices.Reverse(x.Claims)
			for _, c := range x.Claims {
				s.settle(n, c.Released())
			}
			s.rdb.Del(s.ctx, s.key("poke"))
			s.pass(time.Second)
			s.promote(s.epoch("n-9"))
		}
		s.conserved()
	})
}

func TestNodeAndRedisCountThePlacesOfASuspectAlike(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		for all, want := range map[int][]int{4: {1, 2, 4, 4, 4, 4}, 16: {1, 2, 4, 8, 16, 16}, 81: {1, 3, 9, 27, 81, 81}, 340: {1, 4, 18, 79, 340, 340}} {
			for further, places := range want {
				for _, free := range []int{places - 1, places} {
					id := fmt.Sprint(all, "-", further, "-", free)
					s.add(JobOptions{ID: id})
					s.ok(s.rdb.HSet(s.ctx, s.key("tries"), id, fmt.Sprintf("0 %d 0 0", 2+further)).Err())
					got := s.exchange(n, jobrun.Fetch{Want: 1, Suspects: jobrun.Room{Free: free, All: all}}).Claims
					if fits := free == places; fits != (len(got) == 1) || fits && got[0].Places(all) != places {
						t.Errorf("%d crashes, %d of %d places free: %d jobs, want it to take %d places", 2+further, free, all, len(got), places)
					}
					_, err := s.c.Cancel(s.ctx, q, id)
					s.ok(err)
				}
			}
		}
	})
}

// It had its turn when it was postponed: it does not go behind the whole queue.
func TestAPostponedSuspectComesBackBeforeOthers(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.adds("suspect", "next", "last")
		s.ok(s.rdb.HSet(s.ctx, s.key("tries"), "suspect", "0 2 0 2").Err())
		s.claim(s.session("n-1"), 1)
		s.pass(time.Second)
		s.promote(s.epoch("n-9"))
		if list := strings.Fields(s.waiting()); len(list) == 0 || list[0] != "suspect" {
			t.Errorf("waiting %v", list)
		}
	})
}

func TestSuspectsWithoutAPlaceDoNotHideTheJobBehindThem(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for range 10 {
			s.ok(s.rdb.HSet(s.ctx, s.key("tries"), s.add(JobOptions{}), "0 2 0 0").Err())
		}
		s.adds("healthy")
		if got := ids(s.claim(s.session("n-1"), 1)); got != "healthy" {
			t.Errorf("claimed %q", got)
		}
		s.conserved()
	})
}
