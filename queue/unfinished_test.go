package queue

import (
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// withBothScans runs a test with the scan of a short queue, and with that of a long one.
func withBothScans(t *testing.T, test func(*testing.T, *space)) {
	t.Run("at once", func(t *testing.T) { both(t, test) })
	t.Run("in steps", func(t *testing.T) {
		test(t, newSpace(t, redistest.Client(t), "redis-server", map[string]func(string) string{
			"unfinished": func(text string) string { return strings.Replace(text, "tonumber(ARGV[2])", "0", 1) },
		}))
	})
}

func TestUnfinishedStandsForThreeStates(t *testing.T) {
	withBothScans(t, func(t *testing.T, s *space) {
		all := s.everywhere(time.Hour, true)
		_, err := s.c.Cancel(s.ctx, q, s.add(JobOptions{ID: "gap"}))
		s.ok(err)
		grouped := s.add(JobOptions{Group: "g", Priority: Priority(9)})
		plain := []string{all[Waiting], all[Delayed], all[Active]}
		for group, want := range map[string][]string{"": append([]string{grouped}, plain...), "g": {grouped}, NoGroup: plain} {
			var got []string
			for r, err := range s.c.Search(s.ctx, q, Unfinished, Filter{Group: group}) {
				s.ok(err)
				s.wantState(r.ID, r.State)
				got = append(got, r.ID)
			}
			s.wantOrder(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)))
			for _, limit := range []int{0, 9} {
				if n, err := s.c.Count(s.ctx, q, Unfinished, Filter{Group: group, Limit: limit}); int(n) != len(want) {
					t.Errorf("group %q, limit %d: counted %d, %v", group, limit, n, err)
				}
			}
		}
	})
}

// After the first step, delayed jobs become due. They then stand behind a job that came too late.
func TestAnOperationFindsJobsThatMoveBehindIt(t *testing.T) {
	for name, act := range map[string]func(*space) iter.Seq2[Progress, error]{
		"cancel": func(s *space) iter.Seq2[Progress, error] {
			return s.c.CancelAll(s.ctx, q, Unfinished, Filter{Payload: "x"})
		},
		"remove": func(s *space) iter.Seq2[Progress, error] { return s.c.RemoveAll(s.ctx, q, Unfinished, Filter{}, false) },
		"purge":  func(s *space) iter.Seq2[Progress, error] { return s.c.Purge(s.ctx, q) },
	} {
		t.Run(name, func(t *testing.T) {
			withBothScans(t, func(t *testing.T, s *space) {
				s.addPayloads(JobOptions{}, "x")
				s.addPayloads(JobOptions{Delay: time.Minute}, slices.Repeat([]string{"x"}, purgeBatch)...)
				moving := s.addPayloads(JobOptions{Delay: time.Hour}, "x", "x")
				var last Progress
				for p, err := range act(s) {
					s.ok(err)
					if last.Looked == 0 {
						s.pass(time.Millisecond)
						s.addPayloads(JobOptions{ID: "late"}, "x")
						for _, id := range moving {
							_, err := s.c.Reschedule(s.ctx, q, id, 0, time.Time{})
							s.ok(err)
						}
					}
					last = p
				}
				s.wantWaiting("late")
				if last.Done != purgeBatch+3 || last.Looked != last.Done+last.Skipped {
					t.Errorf("%+v", last)
				}
			})
		})
	}
}

func TestARemovalNamesOnlyTheJobsThatHaveStartedMeanwhile(t *testing.T) {
	withBothScans(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		ids := s.addPayloads(JobOptions{}, make([]string, page+2)...)
		s.one(n)
		s.pass(time.Second)
		var left []string
		started := false
		for p, err := range s.c.RemoveAll(s.ctx, q, Unfinished, Filter{}, false) {
			s.ok(err)
			left = append(left, p.Left...)
			if !started {
				started = true
				s.pass(time.Second)
				s.one(n)
			}
		}
		s.wantOrder(left, ids[page+1:])
	})
}

func TestANewJobWithACountedIDStays(t *testing.T) {
	withBothScans(t, func(t *testing.T, s *space) {
		s.add(JobOptions{ID: "a"})
		start, err := s.c.startOf(s.ctx, q, bulkstore.Scope{})
		s.ok(err)
		counted := bulkstore.NewIDSet(9)
		_, err = s.c.Count(s.ctx, q, Unfinished, Filter{scope: bulkstore.Scope{Start: start, Record: counted}})
		s.ok(err)
		s.runJobs(s.session("n-1"), 1)
		s.pass(jobdata.KeepIDFor + time.Second)
		_, err = sweepstore.Of(s.c.store).Trim(s.ctx, q, s.epoch("n-9"), sweepstore.TrimCursor{})
		s.ok(err)
		s.add(JobOptions{ID: "a"})
		finish(t, s.c.CancelAll(s.ctx, q, Unfinished, Filter{scope: bulkstore.Scope{Start: start, Only: counted}}))
		s.wantWaiting("a")
	})
}

func TestAFailedRetryNamesItsOperation(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		err := s.c.Retry(s.ctx, q, []string{s.add(JobOptions{})})[0].Err
		if err == nil || !strings.HasPrefix(err.Error(), "retry in queue ") {
			t.Errorf("got %v", err)
		}
	})
}
