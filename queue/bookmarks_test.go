package queue

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// countsBodies makes the exchange count the bodies that it reads, in the field bodies of meta.
var countsBodies = scriptEdit{"exchange", "local session, turn, wanted =", `call = function(command, key, ...)
  if key == jobs and (command == 'HGET' or command == 'HMGET') then redis.call('HINCRBY', meta, 'bodies', #{...}) end
  return redis.call(command, key, ...)
end
local session, turn, wanted =`}

// bodiesRead returns that count since the last call.
func (s *space) bodiesRead() int {
	n, _ := s.rdb.HGet(s.ctx, s.key("meta"), "bodies").Int()
	s.ok(s.rdb.HDel(s.ctx, s.key("meta"), "bodies").Err())
	return n
}

// addEach enqueues so many jobs, and returns their ids.
func (s *space) addEach(count int, job func(i int) Request) (all []string) {
	requests := make([]Request, count)
	for i := range requests {
		requests[i] = job(i)
		requests[i].Queue = q
	}
	for _, r := range s.c.EnqueueMany(s.ctx, requests) {
		s.ok(r.Err)
		all = append(all, r.ID)
	}
	return all
}

func ofKind(kind string) func(int) Request { return func(int) Request { return Request{Kind: kind} } }

// claimAll repeats a claim as long as Redis gives jobs or asks for a call at once.
func (s *space) claimAll(n *jobrun.Session, kinds map[string]int) (claimed []string) {
	for range 1000 {
		x := s.exchange(n, jobrun.Fetch{Want: 100, Kinds: kinds})
		claimed = append(claimed, strings.Fields(ids(x.Claims))...)
		if len(x.Claims) == 0 && !jobrun.MoreToRead(x) && (x.Again == 0 || x.Again > time.Millisecond) {
			return claimed
		}
	}
	s.t.Fatal("there is always more to read")
	return nil
}

var onlyGood = map[string]int{"good": 100, jobdata.AnyKind: 0}

func TestJobsThatWerePassedOverAreReadOnce(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for name, tt := range map[string]struct {
		count int
		job   func(i int) Request
	}{
		"one kind":   {2000, ofKind("other")},
		"large jobs": {60, func(int) Request { return Request{Kind: "other", Payload: make([]byte, 50<<10)} }},
		"30 kinds and 3 priorities": {3000, func(i int) Request {
			return Request{Kind: fmt.Sprint("k", i%30), JobOptions: JobOptions{Priority: Priority(5 + i/30%3)}}
		}},
		"three groups": {3000, func(i int) Request {
			return Request{Kind: "other", JobOptions: JobOptions{Group: fmt.Sprint("g", i%3)}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSpace(t, sharedRedis(t), "redis-server", editScripts(t, []scriptEdit{countsBodies}))
			n := s.session("n-1")
			good := func(int) Request { return Request{Kind: "good", JobOptions: tt.job(0).JobOptions} }
			for i, id := range s.addEach(tt.count, tt.job) {
				if i%50 == 7 {
					_, err := s.c.Cancel(s.ctx, q, id)
					s.ok(err)
				}
			}
			if want := s.addEach(10, good); !slices.Equal(s.claimAll(n, onlyGood), want) {
				t.Fatal("the jobs behind the others are not claimed in their order")
			}
			s.bodiesRead()
			x := s.exchange(n, jobrun.Fetch{Want: 10, Kinds: onlyGood})
			if read := s.bodiesRead(); read > 0 || len(x.Passed) == 0 {
				t.Errorf("an empty call reads %d bodies, and names the kinds %v", read, x.Passed)
			}
			if want := s.addEach(1, good)[0]; ids(s.exchange(n, jobrun.Fetch{Want: 10, Kinds: onlyGood}).Claims) != want {
				t.Error("a later job is not claimed at once")
			}
			s.conserved()
		})
	}
}

func TestOneCallReadsOnlySomeJobsInVain(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ count, size, most int }{{2000, 0, 600}, {20, 300 << 10, 8}} {
		s := newSpace(t, sharedRedis(t), "redis-server", editScripts(t, []scriptEdit{countsBodies}))
		s.addEach(tt.count, func(int) Request { return Request{Kind: "other", Payload: make([]byte, tt.size)} })
		x := s.exchange(s.session("n-1"), jobrun.Fetch{Want: 5, Kinds: onlyGood})
		if read := s.bodiesRead(); read > tt.most || !jobrun.MoreToRead(x) {
			t.Errorf("%+v: it reads %d bodies; more to read: %v", tt, read, jobrun.MoreToRead(x))
		}
	}
}

func TestJobsAtRiskThatOneTakerLeavesBlockNothing(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for _, group := range []string{"", "g"} {
		s := newSpace(t, sharedRedis(t), "redis-server", nil)
		job := func(int) Request { return Request{Kind: "k", JobOptions: JobOptions{Group: group}} }
		atRisk, others := s.addEach(1000, job), s.addEach(10, job)
		records := map[string]string{others[0]: "1 0 0 0"} // it has two attempts left
		for i, id := range atRisk {
			records[id] = []string{"2 0 0 0", "0 1 0 0"}[i%2]
		}
		s.ok(s.rdb.HSet(s.ctx, s.key("tries"), records).Err())
		if got := s.claimAll(s.session("sick"), map[string]int{jobrun.AtRisk("k", ""): 0}); !slices.Equal(got, others) {
			t.Errorf("group %q: the first taker got %d jobs, want the last ten", group, len(got))
		}
		if got := s.claimAll(s.session("healthy"), map[string]int{"k": 100, jobdata.AnyKind: 0}); !slices.Equal(got, atRisk) {
			t.Errorf("group %q: the second taker got %d jobs, want the others in their order", group, len(got))
		}
	}
}

func TestARangeHasBoundedBookmarksHoweverManyKindsWait(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		all := s.addEach(2000, func(i int) Request { return Request{Kind: fmt.Sprint("k", i)} })
		s.claimAll(n, onlyGood) // it ends, although the last jobs are out of sight
		if count := strings.Count(s.rdb.HGet(s.ctx, s.key("meta"), "passed 19").Val(), "="); count != 1001 {
			t.Errorf("%d bookmarks, want 1,000 and one for the rest", count)
		}
		if got := s.claimAll(n, map[string]int{"k3": 1, "k1300": 1, jobdata.AnyKind: 0}); !slices.Equal(got, []string{all[3], all[1300]}) {
			t.Errorf("claimed %v, want a kind with a bookmark and one without", got)
		}
	})
}

func TestNoJobIsHiddenAfterALossOfMeta(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		addEverywhere := func(kind string, count int) { // released jobs, a priority, and fifo
			s.addEach(count, ofKind(kind))
			for _, c := range s.exchange(n, jobrun.Fetch{Want: count, Kinds: map[string]int{kind: count, jobdata.AnyKind: 0}}).Claims {
				s.settle(n, c.Released())
			}
			s.addEach(count, func(int) Request { return Request{Kind: kind, JobOptions: JobOptions{Priority: Priority(2)}} })
			s.addEach(count, ofKind(kind))
		}
		addEverywhere("other", 30)
		s.claimAll(n, onlyGood)
		s.ok(s.rdb.Del(s.ctx, s.key("meta")).Err())
		s.addEach(6, func(int) Request { return Request{Kind: "good", JobOptions: JobOptions{Priority: Priority(2)}} }) // with scores that others have
		if got := s.claimAll(n, onlyGood); len(got) != 6 {
			t.Errorf("claimed %d of the first 6 jobs", len(got))
		}
		addEverywhere("good", 2)
		if got := s.claimAll(n, onlyGood); len(got) != 6 {
			t.Errorf("claimed %d of the next 6 jobs", len(got))
		}
	})
}

func TestAGroupKeepsItsTurnWhileItsFirstJobsArePassedOver(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		in := func(group, kind string) func(int) Request {
			return func(int) Request { return Request{Kind: kind, JobOptions: JobOptions{Group: group}} }
		}
		s.addEach(30, in("mixed", "other"))
		s.addEach(10, in("mixed", "good"))
		s.addEach(10, in("plain", "good"))
		n, starts := s.session("n-1"), map[string]int{}
		for range 10 {
			c := s.exchange(n, jobrun.Fetch{Want: 1, Kinds: onlyGood}).Claims[0]
			s.settle(n, c.Settle("n", nil))
			starts[c.Group]++
		}
		if starts["mixed"] != 5 {
			t.Errorf("starts by group: %v", starts)
		}
	})
}

func TestOperatorsReachJobsThatAClaimPassesOverMeanwhile(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, all := s.session("n-1"), s.addEach(2500, ofKind("other"))
		var listed []string
		for r, err := range s.c.Jobs(s.ctx, q, Waiting) {
			s.ok(err)
			if listed = append(listed, r.ID); len(listed) <= 3 {
				s.exchange(n, jobrun.Fetch{Want: 1, Kinds: onlyGood})
			}
		}
		if !slices.Equal(listed, all) {
			t.Errorf("listed %d jobs, want each of %d once and in its order", len(listed), len(all))
		}
		s.addEach(2000, ofKind("other"))
		var later []string
		for _, err := range s.c.Purge(s.ctx, q, Waiting) {
			s.ok(err)
			later = append(later, s.addEach(1, ofKind("other"))...)
			s.claimAll(n, onlyGood)
		}
		s.wantWaiting(strings.Join(later, " "))
	})
}

// A node starts its walk anew if it does not trust the bookmarks.
func TestANodeOfTheLastReleaseUsesTheBookmarksOfLanes(t *testing.T) {
	t.Parallel()
	s := newSpace(t, sharedRedis(t), "redis-server", editScripts(t, []scriptEdit{oldSessionsRunLastRelease(t)}))
	n := s.session("new")
	s.addEach(1200, ofKind("other"))
	s.ok(s.c.SetLimits(s.ctx, q, Limits{Rate: &Rate{Jobs: 100_000}}))
	if want := s.addEach(3, ofKind("good")); !slices.Equal(s.claimAll(n, onlyGood), want) {
		t.Fatal("the first jobs are hidden")
	}
	want := s.addEach(1, ofKind("good"))
	s.exchange(n, jobrun.Fetch{})
	if x := s.exchange(s.session("old"), jobrun.Fetch{Want: 1, Kinds: onlyGood}); len(x.Claims) != 1 || x.Claims[0].ID != want[0] {
		t.Errorf("the old node has got %d jobs with its first call, want the one behind the backlog", len(x.Claims))
	}
}

func TestBothReleasesShareTheBookmarksOfManyKinds(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for _, group := range []string{"", "g"} {
		s := newSpace(t, sharedRedis(t), "redis-server", editScripts(t, []scriptEdit{oldSessionsRunLastRelease(t)}))
		old, current, o := s.session("old"), s.session("new"), JobOptions{Group: group}
		good := func(int) Request { return Request{Kind: "good", JobOptions: o} }
		others := s.addEach(2000, func(i int) Request { return Request{Kind: fmt.Sprint("k", i%200), JobOptions: o} })
		want := s.addEach(3, good)
		if !slices.Equal(s.claimAll(current, onlyGood), want) {
			t.Fatalf("group %q: the new node misses the jobs behind 200 kinds", group)
		}
		if want := s.addEach(3, good); !slices.Equal(s.claimAll(old, onlyGood), want) {
			t.Errorf("group %q: the old node does not use the bookmarks", group)
		}
		for n, kind := range map[*jobrun.Session]int{old: 150, current: 199} {
			got := s.claimAll(n, map[string]int{fmt.Sprint("k", kind): 100, jobdata.AnyKind: 0})
			if len(got) != 10 || got[0] != others[kind] {
				t.Errorf("group %q: %s has got %d jobs of a late kind, want all ten in their order", group, n.ID(), len(got))
			}
		}
		s.conserved()
	}
}

func TestOneCallReadsOnlySomeBookmarksOfLanes(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	s := newSpace(t, sharedRedis(t), "redis-server", nil)
	n, long := s.session("n-1"), strings.Repeat("k", 90)
	s.addEach(40*300, func(i int) Request {
		return Request{Kind: fmt.Sprint(long, i/40), JobOptions: JobOptions{Group: fmt.Sprint("g", i%40)}}
	})
	s.claimAll(n, onlyGood)
	if x := s.exchange(n, jobrun.Fetch{Want: 1, Kinds: onlyGood}); !jobrun.OutOfSight(x) {
		t.Error("one call reads over 1 MiB of bookmarks")
	}
}
