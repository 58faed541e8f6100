package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
)

func TestBadValuesOfGroupsStoreNothing(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.adds("j")
		groups, before := s.c.Groups(q), s.snapshot()
		enqueue := func(group string, order Order) error {
			_, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{Queue: q, Group: group, Order: order}})
			return err
		}
		_, read := groups.Get(s.ctx, "a\tb")
		_, counted := s.c.Count(s.ctx, q, Waiting, Filter{Group: "c d"})
		for want, err := range map[string]error{
			`group "a b": must be 1 to 100`:     enqueue("a b", ""),
			`group "a\n"`:                       enqueue("a\n", ""),
			`group "ä"`:                         enqueue("ä", ""),
			`group "xxx`:                        enqueue(strings.Repeat("x", 101), ""),
			`order "fifo": must be strict or`:   enqueue("a", "fifo"),
			"order strict: the job needs a":     enqueue("", OrderStrict),
			"order skip-dead: the job needs a":  enqueue(NoGroup, OrderSkipDead),
			`group ""`:                          groups.Limit(s.ctx, "", GroupLimit{Active: new(1)}),
			`group "set a"`:                     groups.Pause(s.ctx, "set a"),
			`group "lane 1"`:                    groups.Resume(s.ctx, "lane 1"),
			`group " "`:                         groups.Reset(s.ctx, " "),
			`group "a\tb"`:                      read,
			`group "c d"`:                       counted,
			"active jobs -1: must be 0 to":      groups.Limit(s.ctx, "a", GroupLimit{Active: new(-1), Weight: new(2)}),
			"weight 0: must be 1 to 1000":       groups.Limit(s.ctx, "a", GroupLimit{Active: new(1), Weight: new(0)}),
			"weight 1001":                       groups.Limit(s.ctx, "a", GroupLimit{Weight: new(1001)}),
			"weight: only a single group":       groups.SetDefault(s.ctx, GroupLimit{Active: new(1), Weight: new(2)}),
			"rate 1 per 25h0m0s: must be 1 a":   groups.SetDefault(s.ctx, GroupLimit{Rate: &Rate{Jobs: 1, Per: 25 * time.Hour}}),
			"rate 5 per 1s: the burst must be":  groups.Limit(s.ctx, "a", GroupLimit{Rate: &Rate{Jobs: 5, Burst: -1}}),
			"rate -1 per 1s: the number of job": s.c.SetLimits(s.ctx, q, Limits{Rate: &Rate{Jobs: -1}}),
		} {
			if !errors.Is(err, ErrBadInput) || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
		s.unchanged(before)
		s.wantNoKeys("after bad values", groupKeys...)
		_, read = s.c.Groups("typo").Get(s.ctx, "a")
		for _, err := range []error{read, s.c.Groups("typo").Pause(s.ctx, "a"), s.c.SetLimits(s.ctx, "typo", Limits{Rate: &Rate{Jobs: 1}})} {
			if !errors.Is(err, ErrNoQueue) {
				t.Errorf("an unknown queue: %v", err)
			}
		}
	})
}

// Names and payloads may look like the fields of Redis, like options, or like patterns of Lua.
func TestAGroupCanHaveAnyValidName(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		names := []string{"set", "lane", "active", "0", "qs", "%1[", "--", strings.Repeat("x", 100), NoGroup}
		for _, name := range slices.Concat(names, names) {
			_, err := s.c.Enqueue(s.ctx, Request{Kind: "g", Payload: []byte(" gother qs\n"), JobOptions: JobOptions{Queue: q, Group: name}})
			s.ok(err)
			s.ok(s.c.Groups(q).Limit(s.ctx, name, GroupLimit{Active: new(1)}))
		}
		s.wantGroups(s.session("n-1"), 99, strings.Join(names[:len(names)-1], ""))
		for _, name := range names {
			if g := s.group(name); g.State != GroupAtLimit || g.Waiting != 1 || g.Active != 1 {
				t.Errorf("%+v, want one job active and one waiting", g)
			}
		}
	})
}

// groupsInEachState makes a group with the name of each state. All but the idle one have a waiting job.
func (s *space) groupsInEachState(n *jobrun.Session) {
	s.t.Helper()
	groups := s.c.Groups(q)
	for _, name := range []string{"blocked", "order"} {
		s.add(JobOptions{ID: name + "-head", Group: name, Order: OrderStrict})
		s.add(JobOptions{Group: name, Order: OrderStrict})
	}
	s.ok(errors.Join(groups.SetDefault(s.ctx, GroupLimit{Active: new(1)}), groups.Pause(s.ctx, "paused"),
		groups.Limit(s.ctx, "rate", GroupLimit{Active: new(0), Rate: &Rate{Jobs: 1, Per: time.Hour}}), groups.Limit(s.ctx, "idle", GroupLimit{Weight: new(7)})))
	for _, name := range []string{"limit", "held", "rate", "limit", "held", "rate", "paused"} {
		s.add(JobOptions{Group: name})
	}
	claims := s.wantGroups(n, 9, "blockedorderlimitheldrate")
	claims[3].HoldGroup(30 * time.Minute)
	s.add(JobOptions{Group: "ready"})
	s.settle(n, claims[0].Settle("n", Discard(errBroke)), claims[3].Settle("n", nil))
}

func TestGroupsAreListedWithTheirStates(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.groupsInEachState(s.session("n-1"))
		s.pass(time.Minute)
		want := map[string]GroupInfo{}
		for _, g := range []GroupInfo{
			{State: GroupBlocked, Head: "blocked-head"},
			{State: GroupPaused, PausedAt: noon},
			{State: GroupInOrder, Active: 1, Head: "order-head"},
			{State: GroupAtLimit, Active: 1},
			{State: GroupHeld, Until: noon.Add(30 * time.Minute)},
			{State: GroupReady},
		} {
			g.Name, g.Waiting, g.OldestWaiting, g.Limit, g.Weight = string(g.State), 1, time.Minute, 1, 1
			want[g.Name] = g
		}
		want["idle"] = GroupInfo{Name: "idle", State: GroupIdle, Limit: 1, Weight: 7}
		want["rate"] = GroupInfo{Name: "rate", State: GroupAtRate, Waiting: 1, Active: 1, OldestWaiting: time.Minute, Until: noon.Add(time.Hour),
			Rate: Rate{Jobs: 1, Per: time.Hour, Burst: 1}, Weight: 1}
		for got, err := range s.c.Groups(q).All(s.ctx) {
			if s.ok(err); got != want[got.Name] || got != s.group(got.Name) {
				t.Errorf("listed %+v\nread   %+v\nwant   %+v", got, s.group(got.Name), want[got.Name])
			}
			delete(want, got.Name)
		}
		if len(want) > 0 {
			t.Errorf("not listed: %v", want)
		}
		for name, limit := range map[string]int{"unknown": 1, NoGroup: 0} {
			if got := s.group(name); got != (GroupInfo{Name: name, State: GroupIdle, Limit: limit, Weight: 1}) {
				t.Errorf("a group without jobs and settings is %+v", got)
			}
		}
	})
}

func TestManyGroupsAreListedOnceEach(t *testing.T) {
	t.Parallel()
	s := newSpace(t, sharedRedis(t), "redis-server", nil)
	var requests []Request
	var want, got []string
	for i := range 400 {
		want = append(want, fmt.Sprintf("g%03d", i))
		requests = append(requests, Request{Kind: "k", JobOptions: JobOptions{Queue: q, Group: want[i]}})
	}
	s.c.EnqueueMany(s.ctx, requests[5:])
	for _, name := range want[:10] {
		s.ok(s.c.Groups(q).Pause(s.ctx, name))
	}
	s.exchange(s.session("n-1"), jobrun.Fetch{})
	for g, err := range s.c.Groups(q).All(s.ctx) {
		s.ok(err)
		got = append(got, g.Name)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("listed %d groups: %v", len(got), got)
	}
}

func TestThrottledJobsAreCountedAndAreNotOld(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		wantOldest := func(when string, want time.Duration) {
			t.Helper()
			if got := s.queueInfo().OldestWaiting; got != want {
				t.Errorf("%s the oldest wait is %v, want %v", when, got, want)
			}
		}
		s.groupsInEachState(n)
		s.pass(time.Minute)
		wantOldest("with a ready group", time.Minute)
		s.wantGroups(n, 9, "ready")
		wantOldest("with throttled jobs alone", 0)
		if info := s.queueInfo(); info.Waiting != 6 || info.Throttled != 6 || info.BlockedGroups != 1 || info.PausedGroups != 1 {
			t.Errorf("%+v, want 6 throttled jobs, a blocked group and a paused one", info)
		}
		if got := s.queueInfo().OldestThrottled; got != time.Minute {
			t.Errorf("the oldest throttled job has waited for %v, want a minute", got)
		}
		s.ok(s.c.Groups(q).Resume(s.ctx, "held"))
		s.exchange(n, jobrun.Fetch{})
		s.pass(5 * time.Second)
		wantOldest("after the end of a hold", 5*time.Second)

		s.add(JobOptions{})
		s.ok(s.c.SetLimits(s.ctx, q, Limits{Rate: &Rate{Jobs: 1, Per: time.Minute}}))
		s.claim(n, 1)
		s.pass(50 * time.Second)
		wantOldest("while the queue has no token", 0)
		if s.exchange(n, jobrun.Fetch{}); s.queueInfo().Throttled != 6 {
			t.Errorf("%+v, want all jobs throttled", s.queueInfo())
		}
		s.pass(13 * time.Second)
		wantOldest("after the next token", 3*time.Second)
	})
}

func TestAFilterFindsTheJobsOfAGroup(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		want := map[string][]string{}
		for _, sorted := range []bool{true, false} {
			for _, group := range []string{"a", "b", NoGroup} {
				for _, priority := range []int{9, 5, 1} {
					want[group] = append(want[group], s.add(JobOptions{Group: group, Priority: &priority}))
				}
			}
			if sorted {
				s.exchange(s.session("n-1"), jobrun.Fetch{})
			}
		}
		later := s.add(JobOptions{Group: "a", Delay: time.Hour})
		same := func(what string, got, want []string) {
			t.Helper()
			if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
				t.Errorf("%s: %v, want %v", what, got, want)
			}
		}
		for _, group := range []string{"b", NoGroup, "unknown"} {
			same("pages of "+group, s.paged(Filter{Group: group, Limit: 2}), want[group])
			if n, err := s.c.Count(s.ctx, q, Waiting, Filter{Group: group}); err != nil || n != int64(len(want[group])) {
				t.Errorf("count of %s: %d, %v", group, n, err)
			}
		}
		same("pages of all states", s.paged(Filter{Group: "a", Limit: 1}), append(want["a"], later))
		last, done := finish(t, s.c.CancelAll(s.ctx, q, Waiting, Filter{Group: "a"}))
		if same("cancelled", done, want["a"]); last.Looked != 12 {
			t.Errorf("read %d jobs, want the inbox and one lane", last.Looked)
		}
		_, done = finish(t, s.c.RemoveAll(s.ctx, q, Waiting, Filter{Group: NoGroup}, false))
		same("removed", done, want[NoGroup])
		same("left", s.paged(Filter{Limit: 4}), append(want["b"], later))
	})
}

// paged returns the ids of all pages.
func (s *space) paged(f Filter) (ids []string) {
	s.t.Helper()
	for cursor, more := "", true; more; more = cursor != "" {
		jobs, next, err := s.c.JobPage(s.ctx, q, f, cursor)
		s.ok(err)
		for _, r := range jobs {
			ids = append(ids, r.ID)
		}
		cursor = next
	}
	return ids
}

func TestBulkCallsKeepLaterJobsOfGroups(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"purge", "cancel"} {
		t.Run(name, func(t *testing.T) {
			onRedis(t, func(t *testing.T, s *space) {
				n := s.session("n-1")
				s.addMany(150, JobOptions{Group: "a"})
				s.exchange(n, jobrun.Fetch{})
				s.addMany(150, JobOptions{Group: "b"}) // these move to their lane meanwhile
				act := s.c.Purge(s.ctx, q)
				if name == "cancel" {
					act = s.c.CancelAll(s.ctx, q, Waiting, Filter{})
				}
				var later []string
				for _, err := range act {
					if s.ok(err); later == nil {
						s.pass(time.Millisecond)
						later = []string{s.add(JobOptions{Group: "a"}), s.add(JobOptions{Group: "c"})}
						s.exchange(n, jobrun.Fetch{})
					}
				}
				s.wantWaiting(strings.Join(later, " "))
			})
		})
	}
}
