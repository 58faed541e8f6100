package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

// groupKeys are the keys that only a grouped queue has.
var groupKeys = []string{"groups", "turns", "timers", "slots", "unsorted"}

// onRedis is both without miniredis, which compiles the exchange script anew for each call.
func onRedis(t *testing.T, f func(t *testing.T, s *space)) {
	t.Parallel()
	f(t, newSpace(t, sharedRedis(t), "redis-server", nil))
}

// addMany enqueues equal jobs in one call, and returns their ids.
func (s *space) addMany(count int, o JobOptions) (ids []string) {
	s.t.Helper()
	o.Queue = q
	for _, r := range s.c.EnqueueMany(s.ctx, slices.Repeat([]Request{{Kind: "k", JobOptions: o}}, count)) {
		s.ok(r.Err)
		ids = append(ids, r.ID)
	}
	return ids
}

func (s *space) group(name string) GroupInfo {
	s.t.Helper()
	g, err := s.c.Groups(q).Get(s.ctx, name)
	s.ok(err)
	return g
}

func (s *space) queueInfo() QueueInfo {
	s.t.Helper()
	info, err := s.c.Queue(s.ctx, q)
	s.ok(err)
	return info
}

// wantGroups claims up to count jobs, and compares their groups.
func (s *space) wantGroups(n *jobrun.Session, count int, want string) []*jobrun.Claim {
	s.t.Helper()
	claims, got := s.claim(n, count), ""
	for _, c := range claims {
		got += c.Group
	}
	if got != want {
		s.t.Fatalf("claimed jobs of the groups %q, want %q", got, want)
	}
	return claims
}

func TestATurnIsAsManyStartsAsTheWeight(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		s.addMany(9, JobOptions{Group: "a"})
		s.addMany(9, JobOptions{Group: "b"})
		s.ok(s.c.Groups(q).Limit(s.ctx, "a", GroupLimit{Weight: new(3)}))
		n := s.session("n-1")
		for _, want := range "aaabaaab" {
			s.settle(n, s.wantGroups(n, 1, string(want))[0].Settle("n", nil))
		}
	})
}

func TestAChangedRateAppliesAtOnce(t *testing.T) {
	t.Parallel()
	for name, set := range map[string]func(*space, Rate) error{
		"queue":   func(s *space, r Rate) error { return s.c.SetLimits(s.ctx, q, Limits{Rate: new(r)}) },
		"default": func(s *space, r Rate) error { return s.c.Groups(q).SetDefault(s.ctx, GroupLimit{Rate: &r}) },
		"group":   func(s *space, r Rate) error { return s.c.Groups(q).Limit(s.ctx, "a", GroupLimit{Rate: &r}) },
	} {
		t.Run(name, func(t *testing.T) {
			onRedis(t, func(t *testing.T, s *space) {
				s.addMany(6, JobOptions{Group: "a"})
				n := s.session("n-1")
				s.ok(set(s, Rate{Jobs: 1, Per: time.Hour, Burst: 2}))
				s.wantGroups(n, 9, "aa")
				s.ok(set(s, Rate{Jobs: 5}))
				if again := s.exchange(n, jobrun.Fetch{}).Again; again != 200*time.Millisecond {
					t.Errorf("the next token of the higher rate comes in %v", again)
				}
				s.pass(200 * time.Millisecond)
				s.wantGroups(n, 9, "a")
				s.ok(set(s, Rate{}))
				s.wantGroups(n, 9, "aaa")
			})
		})
	}
}

func TestOneSessionCallsForTheNextTimer(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		s.addMany(2, JobOptions{Group: "a"})
		first, second := s.session("n-1"), s.session("n-2")
		c := s.one(first)
		c.HoldGroup(300 * time.Millisecond)
		wantAgain := func(n *jobrun.Session, x jobrun.Fetch, want time.Duration) {
			t.Helper()
			if got := s.exchange(n, x).Again; got != want {
				t.Errorf("%s is to call in %v, want %v", n.ID(), got, want)
			}
		}
		wantAgain(first, jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("n", nil)}}, 300*time.Millisecond)
		wantAgain(second, jobrun.Fetch{}, time.Second)
		s.ok(s.rdb.Del(s.ctx, s.key("wake")).Err())
		s.exchange(first, jobrun.Fetch{Bye: true})
		if s.rdb.LLen(s.ctx, s.key("wake")).Val() != 1 {
			t.Error("a session that leaves wakes no other for its timer")
		}
		wantAgain(second, jobrun.Fetch{}, 300*time.Millisecond)
	})
}

func TestALargeInboxIsSortedInSteps(t *testing.T) {
	t.Parallel()
	s := newSpace(t, sharedRedis(t), "redis-server", nil)
	all, n := s.addMany(1200, JobOptions{Group: "a"}), s.session("n-1")
	s.add(JobOptions{Group: "b"})
	for _, want := range []int64{701, 201, 0} {
		again := s.exchange(n, jobrun.Fetch{}).Again
		if left, err := s.c.store.Unsorted(s.ctx, q); err != nil || left != want || (again < time.Millisecond) != (want > 0) {
			t.Fatalf("%d jobs are not sorted, %v, and the next call is due in %v; want %d", left, err, again, want)
		}
	}
	s.wantGroups(n, 2, "ab")
	if got := ids(s.claim(n, 1000)); got != strings.Join(all[1:1001], " ") {
		t.Error("the jobs of the group have lost their order")
	}
	s.reclaim(s.epoch("n-2"), "n-1")
	n = s.session("n-2")
	for range 10 {
		if s.exchange(n, jobrun.Fetch{}).Again == time.Second {
			break
		}
	}
	if g := s.group("a"); g.Waiting != 1200 || g.Active != 0 {
		t.Errorf("after the death of its node the group is %+v", g)
	}
	s.wantNoKeys("after the death of the node", "slots")
}

func TestASingleEnqueueWakesANodeBesideThrottledJobs(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		s.add(JobOptions{}) // the first call of a client takes the long path
		n := s.session("n-1")
		s.settle(n, s.one(n).Settle("n", nil))
		s.tap.keep = true
		push := func(o JobOptions) string {
			t.Helper()
			id := s.add(o)
			reply, err := s.tap.last(t, "push").cmd.(interface{ Int() (int, error) }).Int()
			if reply != 1 {
				t.Fatalf("push answers %d, %v", reply, err)
			}
			s.tap.copies = nil
			return id
		}
		if push(JobOptions{Group: "paused"}); !s.queueInfo().Grouped {
			t.Error("a job with a group does not make the queue grouped")
		}
		s.ok(s.c.Groups(q).Pause(s.ctx, "paused"))
		s.wantGroups(n, 1, "")
		for _, o := range []JobOptions{{}, {Group: "a"}, {Priority: Priority(9)}, {Group: "a", Priority: Priority(0)}} {
			s.ok(s.rdb.Del(s.ctx, s.key("wake")).Err())
			id := push(o)
			if woken := s.rdb.LLen(s.ctx, s.key("wake")).Val(); woken != 1 || s.one(n).ID != id {
				t.Errorf("%d wake tokens for a job with %+v", woken, o)
			}
		}
	})
}

// A client sends the keys of groups only after Redis has asked for them.
func TestEachCallRepeatsItselfWithTheKeysOfGroups(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(*space, *jobrun.Session, *jobrun.Claim) (*jobrun.FetchReply, error){
		"fetch": func(s *space, n *jobrun.Session, c *jobrun.Claim) (*jobrun.FetchReply, error) {
			return n.Fetch(s.ctx, q, jobrun.Fetch{Want: 1, Settle: []*jobrun.Result{s.speak(c, "output").Settle("n", nil)}})
		},
		"poll": func(s *space, n *jobrun.Session, _ *jobrun.Claim) (*jobrun.FetchReply, error) {
			return n.Poll(s.ctx, s.c.store, q, jobrun.Fetch{Want: 1}, time.Second)
		},
		"result of a pull worker": func(s *space, n *jobrun.Session, c *jobrun.Claim) (*jobrun.FetchReply, error) {
			if acks, err := jobrun.SettleResumed(s.ctx, s.c.store, q, []*jobrun.Result{c.Settle("n", nil)}); err != nil || string(acks) != "O" {
				return nil, fmt.Errorf("answers %q: %w", acks, err)
			}
			return n.Fetch(s.ctx, q, jobrun.Fetch{Want: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			onRedis(t, func(t *testing.T, s *space) {
				s.add(JobOptions{Retention: time.Hour})
				n := s.session("n-1")
				plain, id := s.one(n), s.add(JobOptions{Group: "a"})
				reply, err := call(s, n, plain)
				s.ok(err)
				if ids(reply.Claims) != id || !reply.Limited || s.group("a").Active != 1 {
					t.Errorf("%+v, and the group is %+v", reply, s.group("a"))
				}
				if name != "poll" {
					s.wantState(plain.ID, Completed)
				}
			})
		})
	}
}

func TestAFirstLimitCountsTheJobsThatAlreadyRun(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.addMany(5, JobOptions{})
		n := s.session("n-1")
		running := s.claim(n, 3)
		s.ok(s.c.Groups(q).Limit(s.ctx, NoGroup, GroupLimit{Active: new(2)}))
		for i, want := range []int{0, 1, 1} {
			s.settle(n, running[i].Settle("n", nil))
			if got, g := len(s.claim(n, 5)), s.group(NoGroup); got != want || g.Active != 2 {
				t.Fatalf("after %d jobs ended: %d started and %d are active, want %d and 2", i+1, got, g.Active, want)
			}
		}
	})
}

func TestAQueueWithoutGroupsBecomesPlainAgain(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		dead, n := s.addMany(2, JobOptions{Group: "a", Order: OrderSkipDead}), s.session("n-1")
		for range dead {
			s.settle(n, s.one(n).Settle("n", Discard(errBroke)))
		}
		s.pass(time.Second)
		s.exchange(n, jobrun.Fetch{})
		s.tap.keep = true
		for _, keys := range []int{len(store.ExchangeScript.Optional) - 1, 0} {
			reply := s.exchange(n, jobrun.Fetch{})
			if sent := len(s.tap.last(t, "exchange").keys) - len(store.ExchangeScript.Keys); reply.Limited || reply.Again != 0 || sent != keys {
				t.Errorf("%+v with %d optional keys, want a plain reply and %d", reply, sent, keys)
			}
		}
		_, err := s.c.Remove(s.ctx, q, dead[0], false)
		s.ok(err)
		s.wantNoKeys("in the plain queue", groupKeys...)
		if s.ok(s.c.Retry(s.ctx, q, dead[1:])[0].Err); !s.queueInfo().Grouped {
			t.Error("a retried job with a group does not make the queue grouped")
		}
	})
}

func TestARemovedQueueLeavesNothingOfItsGroups(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		id, n, groups := s.add(JobOptions{Group: "a"}), s.session("n-1"), s.c.Groups(q)
		s.add(JobOptions{Group: "b"})
		s.ok(errors.Join(s.c.SetLimits(s.ctx, q, Limits{Rate: &Rate{Jobs: 1, Burst: 9}}), groups.Pause(s.ctx, "c")))
		s.ok(groups.SetDefault(s.ctx, GroupLimit{Active: new(1), Rate: &Rate{Jobs: 1}}))
		s.wantGroups(n, 1, "a")
		_, err := s.c.Remove(s.ctx, q, id, true)
		s.ok(err)
		finish(t, s.c.Purge(s.ctx, q))
		if n := s.rdb.Exists(s.ctx, s.key("groups"), s.key("turns"), s.key("timers"), s.key("slots")).Val(); n != 4 {
			t.Fatalf("only %d keys of groups exist", n)
		}
		s.ok(s.c.RemoveQueue(s.ctx, q))
		s.wantNoKeys("after the removal", groupKeys...)
		s.adds("back")
		if info := s.queueInfo(); info.Grouped || info.Rate != (Rate{}) || info.GroupRate != (Rate{}) || info.GroupActive+info.PausedGroups != 0 {
			t.Errorf("the queue comes back as %+v", info)
		}
	})
}

func TestGroupsGoOnInAFullRedis(t *testing.T) {
	t.Parallel() // on redis-server only: see lacks["maxmemory"]
	server := redistest.Dedicated(t)
	s := newSpace(t, server.Client(t), "redis-server", nil)
	s.addMany(3, JobOptions{Group: "a", Order: OrderStrict})
	s.addMany(3, JobOptions{Group: "b"})
	server.Config("maxmemory", "1")
	if _, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{Queue: q, Group: "c"}}); !errors.Is(err, ErrFull) {
		t.Errorf("enqueue: %v, want ErrFull", err)
	}
	s.ok(s.c.Groups(q).Limit(s.ctx, "b", GroupLimit{Active: new(2)}))
	n := s.session("n-1")
	claims := s.wantGroups(n, 9, "abb")
	claims[1].HoldGroup(time.Minute)
	s.settle(n, claims[0].Settle("n", nil), claims[1].Settle("n", nil), claims[2].Settle("n", nil))
	s.wantGroups(n, 9, "a")
	if g := s.group("b"); g.State != GroupHeld {
		t.Errorf("the group is %+v, want it held", g)
	}
}

func TestReleasedJobsOfAGroupKeepTheirOrder(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		all, n := s.addMany(5, JobOptions{Group: "a"}), s.session("n-1")
		got := s.claim(n, 3)
		s.settle(n, got[2].Released(), got[1].Released(), got[0].Released()) // each goes before the last one
		if got := ids(s.claim(n, 5)); got != strings.Join(all, " ") {
			t.Errorf("the jobs come as %s, want %v", got, all)
		}
	})
}

// A page of a scan can have any size, and the stack of Lua has a limit.
func TestThousandsOfGroupsAreReadInOneCall(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		s.add(JobOptions{Group: "g4099"})
		s.exchange(s.session("n-1"), jobrun.Fetch{})
		names := make([]any, 4100)
		for i := range names {
			names[i] = fmt.Sprint("g", i)
		}
		r, err := s.c.store.Run(s.ctx, store.GroupsScript, q, names...)
		s.ok(err)
		if all := r.List(2); len(all) != len(names) || all.List(4098).Str(0) != "idle" || all.List(4099).Str(0) != "ready" {
			t.Errorf("%d groups, and the last ones are %v", len(all), all[max(len(all)-2, 0):])
		}
	})
}
