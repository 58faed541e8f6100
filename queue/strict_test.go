package queue

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// strictJobs enqueues jobs of the strict group g. Their ids do not sort like their order.
func (s *space) strictJobs(count int, o JobOptions) (ids []string) {
	s.t.Helper()
	var requests []Request
	for range count {
		o.Queue, o.Group, o.Order, o.ID = q, "g", OrderStrict, fmt.Sprint(rand.Uint64())
		requests, ids = append(requests, Request{Kind: "k", JobOptions: o}), append(ids, o.ID)
	}
	for _, r := range s.c.EnqueueMany(s.ctx, requests) {
		s.ok(r.Err)
	}
	return ids
}

// runJobs completes up to most jobs, one after the other, and returns their ids.
func (s *space) runJobs(n *jobrun.Session, most int) (ran []string) {
	s.t.Helper()
	for ; most > 0; most-- {
		claims := s.claim(n, 1)
		if len(claims) == 0 {
			break
		}
		ran = append(ran, claims[0].ID)
		s.settle(n, claims[0].Settle("n", nil))
	}
	return ran
}

func (s *space) promoteAll(epoch int64) {
	s.t.Helper()
	for s.promote(epoch).Next == 0 {
	}
}

func (s *space) wantOrder(got, want []string) {
	s.t.Helper()
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			s.t.Fatalf("%d jobs, want %d; they differ from number %d on", len(got), len(want), i)
		}
	}
}

// The group runs between all steps, and the action is stopped at each point where it has ended jobs.
func TestAnActionOnManyJobsLeavesTheFirstOnesOfAStrictGroup(t *testing.T) {
	testkit.Gate(t)
	for name, act := range map[string]func(ctx context.Context, c *Client, ids []string) iter.Seq2[Progress, error]{
		"cancel": func(ctx context.Context, c *Client, _ []string) iter.Seq2[Progress, error] {
			return c.CancelAll(ctx, q, Waiting, Filter{Group: "g"})
		},
		"remove": func(ctx context.Context, c *Client, _ []string) iter.Seq2[Progress, error] {
			return c.RemoveAll(ctx, q, Waiting, Filter{}, false)
		},
		"cancel by ids": func(ctx context.Context, c *Client, ids []string) iter.Seq2[Progress, error] {
			return c.CancelAll(ctx, q, Waiting, Filter{IDs: slices.Sorted(slices.Values(ids))})
		},
		"purge": func(ctx context.Context, c *Client, _ []string) iter.Seq2[Progress, error] { return c.Purge(ctx, q) },
	} {
		for _, stopAt := range []int64{1, 101, math.MaxInt} {
			t.Run(fmt.Sprint(name, " until ", stopAt), func(t *testing.T) {
				onRedis(t, func(t *testing.T, s *space) {
					n := s.session("n-1")
					all := s.strictJobs(120, JobOptions{})
					ran := s.runJobs(n, 1)
					all = append(all, s.strictJobs(130, JobOptions{})...) // in the inbox
					var last Progress
					for p, err := range act(s.ctx, s.c, all) {
						s.ok(err)
						if last, ran = p, append(ran, s.runJobs(n, 2)...); p.Done >= stopAt {
							break
						}
					}
					ran = append(ran, s.runJobs(n, len(all))...)
					s.wantOrder(ran, all[:len(all)-int(last.Done)])
					if last.Done < min(stopAt, 200) {
						t.Errorf("%+v", last)
					}
				})
			})
		}
	}
}

func TestAPurgeTakesDelayedStrictJobsFirstAndTheHeadLast(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		all := s.strictJobs(3, JobOptions{})
		s.settle(n, s.one(n).Settle("n", RetryIn(time.Hour, errBroke)))
		for i := range 100 {
			s.add(JobOptions{Group: "g", Order: OrderStrict, Delay: time.Duration(i+1) * time.Second})
		}
		for p, err := range s.c.Purge(s.ctx, q) {
			if s.ok(err); p.Done > 0 {
				break
			}
		}
		s.wantOrder(append(s.members("delayed"), s.members("waiting")...), all)
	})
}

func TestALimitTakesTheFirstJobsWhetherStrictOrNot(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		var all []string
		for range 3 {
			all = append(all, s.strictJobs(1, JobOptions{})[0], s.add(JobOptions{}))
		}
		p, got := finish(t, s.c.CancelAll(s.ctx, q, Waiting, Filter{Limit: 4}))
		if s.wantOrder(got, []string{all[1], all[3], all[2], all[0]}); p.Looked != 4 || p.Done != 4 {
			t.Errorf("%+v", p)
		}
	})
}

func TestStrictJobsWithOneDueTimeKeepTheirOrder(t *testing.T) {
	testkit.Gate(t)
	for name, delay := range map[string]func(s *space) []string{
		"a delay": func(s *space) []string { return s.strictJobs(250, JobOptions{Delay: time.Second}) },
		"a time, in several calls": func(s *space) (all []string) {
			for range 20 {
				all = append(all, s.strictJobs(1, JobOptions{At: noon.Add(time.Second)})...)
				all = append(all, s.add(JobOptions{Group: "g", Order: OrderStrict, At: noon.Add(time.Second)}))
				s.pass(time.Millisecond)
			}
			return all
		},
		"reschedules": func(s *space) []string {
			all := s.strictJobs(20, JobOptions{Delay: time.Hour})
			for _, id := range all {
				_, err := s.c.Reschedule(s.ctx, q, id, 0, noon.Add(time.Second))
				s.ok(err)
			}
			return all
		},
		"reschedules from a lane and from the inbox": func(s *space) []string {
			all := s.strictJobs(3, JobOptions{})
			s.claim(s.session("n-2"), 0)
			all = append(all, s.strictJobs(3, JobOptions{})...)
			for _, id := range all {
				_, err := s.c.Reschedule(s.ctx, q, id, time.Second, time.Time{})
				s.ok(err)
			}
			s.pass(time.Second)
			s.promoteAll(s.epoch("n-9"))
			return all
		},
		"a time that passes during the enqueue": func(s *space) []string {
			o := JobOptions{At: noon.Add(time.Second)}
			all := s.strictJobs(10, o)
			s.pass(time.Second)
			return append(all, s.strictJobs(10, o)...)
		},
		"large jobs": func(s *space) (all []string) {
			for i := range 5 {
				o := JobOptions{Queue: q, ID: fmt.Sprint(9 - i), Group: "g", Order: OrderStrict, Delay: time.Second}
				id, err := s.c.Enqueue(s.ctx, Request{Kind: "k", Payload: make([]byte, 600<<10), JobOptions: o})
				s.ok(err)
				all = append(all, id)
			}
			return all
		},
	} {
		t.Run(name, func(t *testing.T) {
			onRedis(t, func(t *testing.T, s *space) {
				all := delay(s)
				n, epoch := s.session("n-1"), s.epoch("n-9")
				s.pass(time.Minute)
				ran := s.runJobs(n, 3) // a node comes before the sweeper
				s.promoteAll(epoch)
				s.wantOrder(append(ran, s.runJobs(n, 999)...), all)
				if s.rdb.Exists(s.ctx, s.key("ties")).Val() > 0 || s.rdb.HExists(s.ctx, s.key("meta"), "ordered").Val() {
					t.Error("the queue still sorts its due jobs")
				}
			})
		})
	}
}

func TestJobsMayLeaveWhileTheirDueTimeIsSorted(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch := s.epoch("n-9")
		all := s.strictJobs(210, JobOptions{Delay: time.Second})
		later := s.add(JobOptions{Delay: 2 * time.Second})
		s.pass(time.Minute)
		s.promote(epoch)
		byID := slices.Sorted(slices.Values(all))
		_, err := s.c.Cancel(s.ctx, q, byID[100]) // the next one to be read
		s.ok(err)
		_, err = s.c.Reschedule(s.ctx, q, byID[0], time.Hour, time.Time{})
		s.ok(err)
		s.promoteAll(epoch)
		s.wantOrder(s.members("waiting"), append(slices.DeleteFunc(all, func(id string) bool { return id == byID[0] || id == byID[100] }), later))
	})
}

func TestABatchStoresNoJobBehindAGapInAStrictGroup(t *testing.T) {
	job := func(group string, order Order) Request {
		return Request{Kind: "k", JobOptions: JobOptions{Queue: q, Group: group, Order: order}}
	}
	a, b, loose, plain := job("a", OrderStrict), job("b", OrderStrict), job("a", ""), job("", "")
	bad := func(r Request) Request { r.Priority = new(12); return r }
	exists := a
	exists.ID = "known"
	for name, tt := range map[string]struct {
		jobs []Request
		want string // for each job: + stored, - not stored
	}{
		"only its own group stops":          {[]Request{a, bad(a), b, a, loose, plain}, "+-+--+"},
		"a strict job waits for any other":  {[]Request{bad(loose), loose, a}, "-+-"},
		"a misspelt order counts as strict": {[]Request{job("a", "Strict"), loose, b}, "--+"},
		"an invalid group stops all":        {[]Request{b, job("a b", OrderStrict), b, loose}, "+--+"},
		"skip-dead goes on":                 {[]Request{bad(job("a", OrderSkipDead)), job("a", OrderSkipDead), b}, "-++"},
		"a known id is no gap":              {[]Request{exists, exists, a}, "+-+"},
	} {
		t.Run(name, func(t *testing.T) {
			onRedis(t, func(t *testing.T, s *space) {
				got := ""
				for _, r := range s.c.EnqueueMany(s.ctx, tt.jobs) {
					got += map[bool]string{true: "+", false: "-"}[r.Err == nil]
				}
				if got != tt.want || len(s.members("waiting")) != strings.Count(got, "+") {
					t.Errorf("%s with %d jobs stored, want %s", got, len(s.members("waiting")), tt.want)
				}
			})
		})
	}
}

func TestAnInputThatCannotBeEncodedStopsItsStrictGroup(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		kind, ins := Define[float64]("k", JobOptions{Queue: q, Group: "a", Order: OrderStrict}), []float64{1, math.NaN(), 3}
		results := kind.EnqueueMany(s.ctx, s.c, ins)
		for _, r := range kind.EnqueueAll(s.ctx, s.c, slices.Values(ins)) {
			results = append(results, r)
		}
		for i, r := range results {
			if errors.Is(r.Err, ErrBadInput) != (i%3 > 0) {
				t.Errorf("job %d: %v", i, r.Err)
			}
		}
	})
}

// The source makes room again once Redis has refused its second job.
func TestAStrictGroupStopsAtAFullQueueAlsoIfRoomReturns(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		s.add(JobOptions{})
		s.ok(s.c.SetLimits(s.ctx, q, Limits{Capacity: new(2)}))
		var errs []error
		for _, r := range s.c.EnqueueAll(s.ctx, func(yield func(Request) bool) {
			for i, group := range []string{"a", "a", "a", "b"} {
				if i == 2 {
					s.ok(s.c.SetLimits(s.ctx, q, Limits{Capacity: new(0)})) // it follows the jobs through the same sender
				}
				yield(Request{Kind: "k", JobOptions: JobOptions{Queue: q, Group: group, Order: OrderStrict}})
			}
		}) {
			errs = append(errs, r.Err)
		}
		if errs[0] != nil || !errors.Is(errs[1], ErrQueueFull) || !errors.Is(errs[2], ErrQueueFull) || errs[3] != nil || len(s.members("waiting")) != 3 {
			t.Errorf("%v, and %d jobs wait", errs, len(s.members("waiting")))
		}
	})
}

func TestABlockedGroupSaysWhyItsHeadCannotBeRetried(t *testing.T) {
	for want, tt := range map[string]struct {
		head, next JobOptions
		whileRuns  bool
	}{
		"":                            {JobOptions{Unique: "a"}, JobOptions{Unique: "b"}, false},
		"has its unique key":          {JobOptions{Unique: "a"}, JobOptions{Unique: "a"}, false},
		"it has expired":              {JobOptions{Expires: time.Second}, JobOptions{}, false},
		"a newer job has replaced it": {JobOptions{Unique: "a"}, JobOptions{Unique: "a", OnDuplicate: DuplicateReplace}, true},
	} {
		t.Run(want, func(t *testing.T) {
			onRedis(t, func(t *testing.T, s *space) {
				n := s.session("n-1")
				add := func(o JobOptions) string { o.Group, o.Order = "g", OrderStrict; return s.add(o) }
				head, claim := add(tt.head), s.one(n)
				if tt.whileRuns {
					add(tt.next)
				}
				if s.settle(n, claim.Settle("n", Discard(errBroke))); !tt.whileRuns {
					add(tt.next)
				}
				s.pass(time.Minute)
				g, err := s.group("g"), s.c.Retry(s.ctx, q, []string{head})[0].Err
				if g.State != GroupBlocked || !strings.HasSuffix(g.NoRetry, want) || (g.NoRetry == "") != (err == nil) || (want == "") != (err == nil) {
					t.Errorf("the group is %+v, and the retry gives %v", g, err)
				}
			})
		})
	}
}

func TestAJobThatTakesTheKeyOfAnExpiredOneHasItsOwnGroupAndPlace(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.add(JobOptions{Unique: "k", Group: "a", Expires: time.Second})
		s.add(JobOptions{Unique: "l", Group: "b", Order: OrderStrict, Expires: time.Second})
		earlier := s.add(JobOptions{Group: "b", Order: OrderStrict})
		s.ok(s.c.Groups(q).Pause(s.ctx, "a"))
		s.pass(time.Minute)
		moved, last := s.add(JobOptions{Unique: "k", Group: "c"}), s.add(JobOptions{Unique: "l", Group: "b", Order: OrderStrict})
		ran := s.runJobs(n, 9)
		if !slices.Contains(ran, moved) || slices.Index(ran, last) < slices.Index(ran, earlier) {
			t.Errorf("ran %v; want %s, and %s behind %s", ran, moved, last, earlier)
		}
	})
}

func TestAKindMayLookLikeAnOptionOfTheHeader(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for _, kind := range []string{"r2.upload", "d1.x", "n1", "s3.upload"} {
			o := JobOptions{Queue: q, ID: kind, Delay: time.Hour, Retention: time.Hour, Group: "g", Order: OrderStrict}
			_, err := s.c.Enqueue(s.ctx, Request{Kind: kind, JobOptions: o})
			s.ok(err)
			_, err = s.c.Reschedule(s.ctx, q, kind, time.Minute, time.Time{})
			if s.ok(err); s.record(kind).Kind != kind {
				t.Errorf("%s has become %s", kind, s.record(kind).Kind)
			}
			_, err = s.c.Remove(s.ctx, q, kind, false)
			s.ok(err)
			if _, err := s.c.Job(s.ctx, q, kind); !errors.Is(err, ErrNoJob) {
				t.Errorf("the removed job of kind %s: %v", kind, err)
			}
		}
	})
}

func TestNoSweepFreesABlockedGroup(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-9")
		all := s.strictJobs(2, JobOptions{Retention: time.Second, MaxAttempts: 1})
		s.one(n)
		s.reclaim(epoch, "n-1") // the head dies with its node
		n = s.session("n-2")
		s.addMany(30, JobOptions{})
		s.failAll(n)
		s.limitDead(1)
		for range 3 {
			s.pass(365 * 24 * time.Hour)
			s.trimDead(epoch)
			_, err := s.c.store.RunAsSweeper(s.ctx, store.RepairScript, q, []any{epoch, all[0], all[1]})
			s.ok(err)
			if ran, g := s.runJobs(n, 1), s.group("g"); ran != nil || g.State != GroupBlocked || g.Head != all[0] {
				t.Fatalf("%v ran, and the group is %+v", ran, g)
			}
		}
	})
}
