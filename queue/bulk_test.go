package queue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// deadJobs makes dead jobs with generated ids.
func (s *space) deadJobs(count int) {
	s.t.Helper()
	n := s.session("digger-" + rand.Text())
	for left := count; left > 0; left -= 200 {
		many := make([]Request, min(left, 200))
		for i := range many {
			many[i] = Request{Kind: "k", JobOptions: JobOptions{Queue: q}}
		}
		for _, r := range s.c.EnqueueMany(s.ctx, many) {
			s.ok(r.Err)
		}
		x := jobrun.Fetch{}
		for _, c := range s.claim(n, len(many)) {
			x.Settle = append(x.Settle, c.Settle("n", Discard(errBroke)))
		}
		s.exchange(n, x)
	}
}

// finish walks an act to its end.
func finish(t testing.TB, act iter.Seq2[Progress, error]) (last Progress, all []string) {
	t.Helper()
	for p, err := range act {
		if err != nil {
			t.Errorf("after %+v: %v", last, err)
		}
		last, all = p, append(all, p.IDs...)
	}
	return last, all
}

func TestAFilterMeansWhatItSays(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		for i, end := range []error{Discard(errors.New("No Route to host")), Discard(errors.New("bad address")), errBroke, errBroke} {
			s.pass(time.Minute)
			_, err := s.c.Enqueue(s.ctx, Request{Kind: fmt.Sprint("kind", i%2), JobOptions: JobOptions{Queue: q, ID: fmt.Sprint("d", i), MaxAttempts: 1}})
			s.ok(err)
			s.settle(n, s.one(n).Settle("n", end))
		}
		s.add(JobOptions{ID: "w"})
		for name, tt := range map[string]struct {
			f    Filter
			want string
		}{
			"all":                              {Filter{}, "d0 d1 d2 d3"},
			"a kind":                           {Filter{Kinds: []string{"kind1"}}, "d1 d3"},
			"two kinds":                        {Filter{Kinds: []string{"kind1", "kind0"}}, "d0 d1 d2 d3"},
			"a reason":                         {Filter{Reasons: []string{ReasonRefused}}, "d0 d1"},
			"a text in any case":               {Filter{Error: "no route"}, "d0"},
			"from a time on":                   {Filter{Since: noon.Add(3 * time.Minute)}, "d2 d3"},
			"before a time":                    {Filter{Until: noon.Add(3 * time.Minute)}, "d0 d1"},
			"between two times":                {Filter{Since: noon.Add(2 * time.Minute), Until: noon.Add(4 * time.Minute)}, "d1 d2"},
			"a limit":                          {Filter{Limit: 3}, "d0 d1 d2"},
			"a limit of those that fit":        {Filter{Kinds: []string{"kind1"}, Limit: 1}, "d1"},
			"ids":                              {Filter{IDs: []string{"d3", "d1", "d3", "w", "never"}}, "d3 d1"},
			"ids of a kind":                    {Filter{IDs: []string{"d3", "d2"}, Kinds: []string{"kind0"}}, "d2"},
			"all fields, of which none is met": {Filter{Kinds: []string{"kind0"}, Reasons: []string{ReasonFailed}, Error: "route"}, ""},
		} {
			count, err := s.c.Count(s.ctx, q, Dead, tt.f)
			s.ok(err)
			var got []string
			tt.f.scope.Start, err = s.c.startOf(s.ctx, q, bulkstore.Scope{})
			s.ok(err)
			for part, err := range s.c.walk(s.ctx, q, Dead, tt.f) {
				s.ok(err)
				got = append(got, part.fit...)
			}
			if tt.f.Limit > 0 {
				got = got[:min(len(got), tt.f.Limit)]
			}
			if join2(got) != tt.want || int(count) != len(got) {
				t.Errorf("%s: %v, counted %d, want %s", name, got, count, tt.want)
			}
		}
		var failed []string
		for p, err := range s.c.RetryAll(s.ctx, q, Filter{IDs: []string{"w", "never", "d0"}}) {
			s.ok(err)
			for _, r := range p.Failed {
				failed = append(failed, r.ID)
				if want := map[string]error{"w": ErrWrongState, "never": ErrNoJob}[r.ID]; !errors.Is(r.Err, want) {
					t.Errorf("%s: %v, want %v", r.ID, r.Err, want)
				}
			}
		}
		if slices.Sort(failed); fmt.Sprint(failed) != "[never w]" {
			t.Errorf("failed: %v", failed)
		}
		s.wantState("d0", Waiting)
		for name, f := range map[string]Filter{"a kind that is none": {Kinds: []string{"a b"}}, "a reason that is none": {Reasons: []string{"why"}},
			"times in the wrong order": {Since: noon, Until: noon}, "a negative limit": {Limit: -1}} {
			if _, err := s.c.Count(s.ctx, q, Dead, f); !errors.Is(err, ErrBadInput) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestActsOnStatesThatTheyAreNotForAreRefused(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.adds("j")
		s.one(s.session("n-1"))
		for name, act := range map[string]iter.Seq2[Progress, error]{
			"cancel of the dead":              s.c.CancelAll(s.ctx, q, Dead, Filter{}),
			"removal of active without force": s.c.RemoveAll(s.ctx, q, Active, Filter{}, false),
			"purge of active":                 s.c.Purge(s.ctx, q, Waiting, Active),
		} {
			for p, err := range act {
				if !errors.Is(err, ErrWrongState) || p.Looked != 0 {
					t.Errorf("%s: %+v, %v", name, p, err)
				}
			}
		}
		s.wantState("j", Active)
	})
}

// TestBulkActsTakeEachJobOfTheirState has jobs of the same score across many
// pages, in each state.
func TestBulkActsTakeEachJobOfTheirState(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		const count = 250
		s.deadJobs(count)
		if p, all := finish(t, s.c.RetryAll(s.ctx, q, Filter{})); p.Done != count || p.Looked != count || len(all) != count {
			t.Errorf("revived %+v, %d ids", p, len(all))
		}
		for i := range count {
			s.add(JobOptions{Delay: time.Hour + time.Duration(i%3)*time.Minute, Priority: Priority(i % 10), Retention: time.Hour})
		}
		if p, _ := finish(t, s.c.CancelAll(s.ctx, q, Delayed, Filter{Limit: 100})); p.Done != 100 || p.Looked > 100 {
			t.Errorf("cancelled %+v, want 100", p)
		}
		n := s.session("n-1")
		x := s.exchange(n, jobrun.Fetch{Want: 120})
		if p, _ := finish(t, s.c.CancelAll(s.ctx, q, Active, Filter{})); p.Done != 120 {
			t.Errorf("marked %+v, want 120", p)
		}
		var ends []*jobrun.Result
		for _, c := range x.Claims {
			ends = append(ends, c.Settle("n", errBroke))
		}
		s.settle(n, ends...)
		if i, _ := s.c.Queue(s.ctx, q); i.Cancelled != 100 || i.Waiting != count-120 || i.Delayed != count-100 || i.Totals.Cancelled != 220 {
			t.Errorf("left %+v", i)
		}
		if p, _ := finish(t, s.c.RemoveAll(s.ctx, q, Delayed, Filter{}, false)); p.Done != count-100 {
			t.Errorf("removed of delayed %+v", p)
		}
		if p, _ := finish(t, s.c.RemoveAll(s.ctx, q, Cancelled, Filter{Kinds: []string{"k"}}, false)); p.Done != 100 {
			t.Errorf("removed of cancelled %+v", p)
		}
		s.claim(n, 30)
		if p, _ := finish(t, s.c.RemoveAll(s.ctx, q, Active, Filter{}, true)); p.Done != 30 {
			t.Errorf("removed of active %+v", p)
		}
		if left := s.conserved(); left != count-150 {
			t.Errorf("%d jobs are left", left)
		}
	})
}

func TestPurgeTakesWhatWasThereAndRemembersChosenIDs(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		const count = 2*purgeBatch + 50
		all := s.everywhere(time.Hour, true)
		for i := range count {
			s.add(JobOptions{Priority: Priority(i % 10), Delay: time.Duration(i%2) * time.Hour})
		}
		arrived := false
		var last Progress
		for p, err := range s.c.Purge(s.ctx, q) {
			s.ok(err)
			if last = p; !arrived {
				arrived = true
				s.pass(time.Millisecond)
				s.add(JobOptions{ID: "new", Priority: Priority(9)})
				s.add(JobOptions{ID: "newer", Priority: Priority(0)})
				s.add(JobOptions{ID: "later", Delay: 2 * time.Hour})
			}
		}
		if last.Done != count+2 {
			t.Errorf("purged %+v, want %d", last, count+2)
		}
		s.wantWaiting("new newer")
		s.wantState("later", Delayed)
		s.wantReserved(all[Delayed], Delayed, noon) // in the first step
		s.wantReserved(all[Waiting], Waiting, s.now)
		last, _ = finish(t, s.c.Purge(s.ctx, q, Cancelled, Completed, Dead, Dead))
		if last.Done != 3 {
			t.Errorf("purged of the ended ones %+v, want 3 and no id twice", last)
		}
		s.wantState(all[Active], Active)
		for _, state := range []State{Dead, Cancelled, Completed} {
			s.wantReserved(all[state], state, noon)
		}
		s.pass(jobdata.KeepIDFor)
		_, err := sweepstore.Of(s.c.store).Trim(s.ctx, q, s.epoch("n-9"), sweepstore.TrimCursor{})
		s.ok(err)
		if left := s.conserved(); left != 4 {
			t.Errorf("%d jobs are left, want 4", left)
		}
		if got := s.totals().Removed; got != count+5 {
			t.Errorf("%d removed by the counter, want %d", got, count+5)
		}
	})
}

// TestC006: a bulk revival is cut at every reply in turn, and made again.
// Case C006.
func TestABulkActIsCutAnywhereAndMadeAgain(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		const count = 350
		s.deadJobs(count)
		for cut := 1; ; cut++ {
			c, p := s.through(Options{Patience: time.Nanosecond}, nil, on("evalsha", []harm{loseReply, loseAll}[cut%2], cut))
			var err error
			for _, err = range c.RetryAll(s.ctx, q, Filter{}) {
			}
			s.conserved()
			if err == nil && len(p.executed) == 0 {
				break
			}
			if cut > 100 {
				t.Fatal("it never comes to its end")
			}
		}
		if i, err := s.c.Queue(s.ctx, q); err != nil || i.Dead != 0 || i.Waiting != count || i.Totals.Revived != count {
			t.Errorf("in the end %+v, %v", i, err)
		}
	})
}

// TestC078: two revivals, a removal and a purge of the same dead jobs at once.
// Case C078.
func TestTwoOperatorsAtOnce(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		const count = 1000
		for range 2 {
			s.deadJobs(count)
			before := s.totals()
			acts := make([]Progress, 4)
			var wg sync.WaitGroup
			for i := range acts {
				c, err := New(s.rdb, Options{Prefix: s.c.store.Prefix()})
				s.ok(err)
				wg.Go(func() {
					defer c.Close()
					act := c.RetryAll(s.ctx, q, Filter{})
					switch i {
					case 2:
						act = c.RemoveAll(s.ctx, q, Dead, Filter{}, false)
					case 3:
						act = c.Purge(s.ctx, q, Dead)
					}
					acts[i], _ = finish(t, act)
				})
			}
			wg.Wait()
			sum := int64(0)
			for _, p := range acts {
				sum += p.Done
			}
			after := s.totals()
			revived, removed := after.Revived-before.Revived, after.Removed-before.Removed
			if sum != count || acts[0].Done+acts[1].Done != revived || acts[2].Done+acts[3].Done != removed || revived+removed != count {
				t.Errorf("told %+v, counted %d revived and %d removed, of %d", acts, revived, removed, count)
			}
			finish(t, s.c.Purge(s.ctx, q, Waiting))
			if left := s.conserved(); left != 0 {
				t.Errorf("%d jobs are left", left)
			}
		}
	})
}

func TestAJobThatDiesAgainIsRevivedOnce(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.deadJobs(150)
		s.pass(time.Second)
		n := s.session("n-1")
		for _, err := range s.c.RetryAll(s.ctx, q, Filter{}) {
			s.ok(err)
			s.pass(time.Second)
			var ends []*jobrun.Result
			for _, c := range s.claim(n, 1000) {
				ends = append(ends, c.Settle("n", Discard(errBroke)))
			}
			s.settle(n, ends...)
		}
		if i, _ := s.c.Queue(s.ctx, q); i.Dead != 150 || i.Totals.Revived != 150 {
			t.Errorf("in the end %+v", i)
		}
	})
}

// TestC181: a list goes on while what it has shown, and what it has not, moves.
// Case C181.
func TestAListIsStableWhileJobsMove(t *testing.T) {
	testkit.Slow(t)
	both(t, func(t *testing.T, s *space) {
		const count = 450
		s.deadJobs(count) // most of them with the same time of their end
		var all []string
		for r, err := range s.c.Jobs(s.ctx, q, Dead) {
			s.ok(err)
			all = append(all, r.ID)
		}
		if len(all) != count || !slices.IsSorted(all) {
			t.Fatalf("%d listed, want %d in order", len(all), count)
		}
		seen := map[string]int{}
		gone := map[string]bool{}
		at := 0
		for r, err := range s.c.Jobs(s.ctx, q, Dead) {
			s.ok(err)
			seen[r.ID]++
			if at++; at%100 == 0 { // at the end of a page: all that were shown leave but one, and some that were not
				for i, id := range all {
					if i < at && i%7 != 0 || i >= at && i%9 == 0 {
						_, _ = s.c.Remove(s.ctx, q, id, false)
						gone[id] = true
					}
				}
			}
		}
		for i, id := range all {
			if seen[id] > 1 || seen[id] == 0 && !gone[id] {
				t.Errorf("job %d was listed %d times (gone: %v)", i, seen[id], gone[id])
			}
		}
	})
}

func TestABulkActStopsWhereItIsToldTo(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.deadJobs(350)
		for p, err := range s.c.Purge(s.ctx, q, Dead) {
			s.ok(err)
			if p.Done != purgeBatch {
				t.Errorf("purged %+v in one step", p)
			}
			break
		}
		finish(t, s.c.Purge(s.ctx, q, Dead))
		s.deadJobs(350)
		done := int64(0)
		for p, err := range s.c.RetryAll(s.ctx, q, Filter{}) {
			s.ok(err)
			if done = p.Done; done >= 100 {
				break
			}
		}
		ctx, cancel := context.WithCancel(s.ctx)
		for p, err := range s.c.RetryAll(ctx, q, Filter{}) {
			if err != nil {
				if !errors.Is(err, context.Canceled) {
					t.Errorf("cut by its context: %v", err)
				}
				break
			}
			done += p.Done
			cancel()
		}
		cancel()
		p, _ := finish(t, s.c.RetryAll(s.ctx, q, Filter{}))
		if done+p.Done != 350 || s.totals().Revived != 350 {
			t.Errorf("%d, then %d were revived: %d by the counter", done, p.Done, s.totals().Revived)
		}
	})
}
