package queue

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// week is how long a dead job is young.
const week = 7 * 24 * time.Hour

func (s *space) limitDead(n int) { s.ok(s.c.SetLimits(s.ctx, q, Limits{DeadLimit: new(n)})) }

// failAll lets all jobs die that can start now, and returns their ids.
func (s *space) failAll(n *jobrun.Session) (dead []string) {
	s.t.Helper()
	for claims := s.claim(n, 100); len(claims) > 0; claims = s.claim(n, 100) {
		var results []*jobrun.Result
		for _, c := range claims {
			results, dead = append(results, c.Settle("n", Discard(errBroke))), append(dead, c.ID)
		}
		s.settle(n, results...)
	}
	s.pass(time.Millisecond)
	return dead
}

// trimDead trims as the sweeper does, until no call asks for another one.
func (s *space) trimDead(epoch int64) (dropped, young, calls int) {
	s.t.Helper()
	for more := true; more; calls++ {
		got, err := sweepstore.Of(s.c.store).Trim(s.ctx, q, epoch, sweepstore.TrimCursor{})
		if s.ok(err); calls > 50 {
			s.t.Fatalf("the trims do not end: %+v", got)
		}
		dropped, young, more = dropped+len(got.Dropped), young+got.Young, got.Excess > 0
	}
	return dropped, young, calls
}

func (s *space) wantDropped(epoch int64, when string, want, wantYoung int) {
	s.t.Helper()
	if dropped, young, _ := s.trimDead(epoch); dropped != want || young != wantYoung {
		s.t.Errorf("%s: %d jobs were dropped, %d of them young; want %d and %d", when, dropped, young, want, wantYoung)
	}
}

func TestADeadJobIsKeptForAWeekUpToTenTimesTheLimit(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-9")
		s.addMany(12, JobOptions{})
		first := s.failAll(n)
		s.limitDead(2)
		s.pass(time.Hour)
		s.wantDropped(epoch, "above the limit", 0, 0)
		s.addMany(8, JobOptions{})
		s.failAll(n)
		s.wantDropped(epoch, "at ten times the limit", 0, 0)
		s.addMany(3, JobOptions{})
		s.failAll(n)
		s.wantDropped(epoch, "above ten times the limit", 3, 3)
		s.wantState(slices.Min(first), "")
		s.setTime(noon.Add(week - time.Millisecond))
		s.wantDropped(epoch, "just before the end of a week", 0, 0)
		s.pass(time.Millisecond)
		s.wantDropped(epoch, "after a week of the first jobs", 9, 0)
		s.pass(50 * week)
		s.wantDropped(epoch, "after a year", 9, 0)
		if i := s.queueInfo(); i.Dead != 2 || i.Totals.Dropped != 21 || i.Totals.DroppedYoung != 3 || s.conserved() != 2 {
			t.Errorf("%+v", i)
		}
	})
}

func TestYoungDeadJobsGoAboveTheLimitWhileMemoryIsShort(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	s := newSpace(t, server.Client(t), "redis-server", nil)
	n, epoch := s.session("n-1"), s.epoch("n-9")
	fill := func(percent int64) {
		info, err := s.c.store.Info(s.ctx)
		s.ok(err)
		server.Config("maxmemory", fmt.Sprint(store.ServerOf(info).Bytes*100/percent))
	}
	s.ok(s.rdb.SetRange(s.ctx, "ballast", 20<<20, "x").Err()) // so that the jobs and scripts hardly count
	s.addMany(9, JobOptions{})
	s.failAll(n)
	s.limitDead(5)
	fill(67)
	s.wantDropped(epoch, "at 67 % of maxmemory", 0, 0)
	fill(73)
	s.wantDropped(epoch, "at 73 %", 4, 4)
	server.Config("maxmemory", "0")
	s.limitDead(2)
	s.wantDropped(epoch, "without maxmemory", 0, 0)
	fill(150)
	s.wantDropped(epoch, "at 150 %", 3, 3)
	server.Config("maxmemory", "0")
	s.limitDead(1)
	fill(90)
	s.ok(s.rdb.Do(s.ctx, "acl", "setuser", "default", "-info").Err())
	s.wantDropped(epoch, "without the right to INFO", 0, 0)
}

func TestAQueueWithoutALimitKeepsAllDeadJobs(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	s := newSpace(t, server.Client(t), "redis-server", nil)
	epoch := s.epoch("n-9")
	s.add(JobOptions{}) // creates the queue
	const deadJobs = 125_000
	dead := make([]redis.Z, deadJobs)
	for i := range dead {
		dead[i] = redis.Z{Score: float64(s.now.UnixMilli()), Member: i}
	}
	s.ok(s.rdb.ZAdd(s.ctx, s.key("dead"), dead...).Err())
	server.Config("maxmemory", "1mb")
	s.wantDropped(epoch, "in a full Redis", 0, 0)
	server.Config("maxmemory", "0")
	s.pass(52 * week)
	s.wantDropped(epoch, "after a year", 0, 0)

	s.limitDead(100_000)
	if limit := s.queueInfo().DeadLimit; limit != 100_000 {
		t.Errorf("the limit is %d", limit)
	}
	s.limitDead(deadJobs - 10)
	s.wantDropped(epoch, "with a limit", 10, 0)
	s.limitDead(1)
	s.limitDead(0)
	s.wantDropped(epoch, "after the removal of the limit", 0, 0)
}

func TestDeadJobsAddNoCommandToATrim(t *testing.T) {
	t.Parallel()
	rdb := redistest.Dedicated(t).Client(t)
	s := newSpace(t, rdb, "redis-server", nil)
	n, epoch := s.session("n-1"), s.epoch("n-9")
	commandsOfTrim := func() int64 {
		s.trimDead(epoch) // the first call also loads the script and stores the epoch
		s.ok(rdb.ConfigResetStat(s.ctx).Err())
		s.trimDead(epoch)
		return jobdata.ParseInt(rdb.InfoMap(s.ctx, "stats").Item("Stats", "total_commands_processed"))
	}
	s.addMany(300, JobOptions{})
	before := commandsOfTrim()
	s.failAll(n)
	if after := commandsOfTrim(); after != before || before == 0 {
		t.Errorf("a trim takes %d commands with 300 dead jobs, and %d with none", after, before)
	}
}

func TestStrictHeadsAreNeverDroppedAndArePassedOnce(t *testing.T) {
	testkit.Gate(t)
	onRedis(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-9")
		for i := range 250 {
			s.addMany(2, JobOptions{Group: fmt.Sprint("account:", i), Order: OrderStrict})
		}
		heads := s.failAll(n)
		s.addMany(5, JobOptions{Group: "mails", Order: OrderSkipDead})
		s.addMany(5, JobOptions{})
		s.failAll(n)
		s.limitDead(1)
		s.wantDropped(epoch, "behind 250 heads", 10, 10)
		if _, _, calls := s.trimDead(epoch); calls != 1 {
			t.Errorf("the next audit needs %d calls, want 1", calls)
		}
		_, err := s.c.Remove(s.ctx, q, slices.Max(heads), false) // the cursor names it
		s.ok(err)
		s.add(JobOptions{})
		s.failAll(n) // the next job of that group is a head now
		s.wantDropped(epoch, "after the removal of a head", 1, 1)
		s.pass(week)
		s.wantDropped(epoch, "after a week", 0, 0)
		if i := s.queueInfo(); i.Dead != 250 || len(s.claim(n, 10)) != 0 {
			t.Errorf("%+v, want 250 blocked groups", i)
		}
		s.ok(s.rdb.Del(s.ctx, s.key("groups")).Err())
		s.pass(time.Hour)
		s.wantDropped(epoch, "when they are no heads any more", 249, 0)
	})
}

func TestAQueueOfCrontabLinesKeepsAThousandDeadRuns(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		lines, n, epoch := cronqueue.Of("web1"), s.session("n-1"), s.epoch("n-9")
		for _, r := range s.c.EnqueueMany(s.ctx, slices.Repeat([]Request{{Kind: "k", JobOptions: JobOptions{Queue: lines}}}, cronqueue.DeadLimit+3)) {
			s.ok(r.Err)
		}
		for next := (jobrun.Fetch{Want: 100}); ; {
			reply, err := n.Fetch(s.ctx, lines, next)
			s.ok(err)
			if len(reply.Claims) == 0 {
				break
			}
			next.Settle = nil
			for _, c := range reply.Claims {
				next.Settle = append(next.Settle, c.Settle("n", Discard(errBroke)))
			}
		}
		s.pass(time.Millisecond)
		got, err := sweepstore.Of(s.c.store).Trim(s.ctx, lines, epoch, sweepstore.TrimCursor{})
		s.ok(err)
		if len(got.Dropped) != 3 {
			t.Errorf("%d runs were dropped, want 3", len(got.Dropped))
		}
	})
}
