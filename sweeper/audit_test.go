package sweeper

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// C001: the sweeper dies while it moves due jobs, many times. No job is lost.
func TestNoJobIsLostWhenThePromoterDies(t *testing.T) {
	w := onRedis(t)
	const jobs = 5000
	ids := w.enqueue("q", jobs, queue.JobOptions{Delay: time.Hour})
	w.hasten("q")
	value := lockValue("c001", "n1-a")
	w.must(w.rdb.Set(w.ctx, store.Of(w.client).SweeperKey(), value, 0).Err())
	moved := func() int64 { return w.info("q").Waiting }
	deaths, longest, before := 0, 8*time.Millisecond, int64(0)
	for ; before < jobs && deaths < 500; deaths++ {
		n := w.node("n1-a")
		_, stop := n.occupy(value)
		pause(w.ctx, rand.N(longest), nil) // the instant of its death
		n.line.breakBy(func(string) error { return errors.New("dead") })
		n.hangUp()
		stop()
		if now := moved(); now > before {
			before, longest = now, max(longest/2, 8*time.Millisecond)
		} else { // too short for this machine now
			longest = min(2*longest, time.Second)
		}
	}
	t.Logf("%d deaths", deaths)
	w.conserved("q", ids)
	if i := w.info("q"); i.Waiting != jobs || i.Totals.Promoted != jobs {
		t.Errorf("%+v", i)
	}
}

// C007: an id in a list whose job does not exist, and a job that is in no list.
func TestOrphansAndStraysAreRepairedAndCounted(t *testing.T) {
	w := onRedis(t)
	ids := w.enqueue("q", 40, queue.JobOptions{})
	ids = append(ids, w.enqueue("q", 10, queue.JobOptions{Delay: time.Hour})...)
	w.must(w.rdb.HDel(w.ctx, w.key("q", "jobs"), ids[0], ids[1], ids[2], ids[45]).Err())
	for _, id := range ids[10:12] {
		w.must(w.rdb.LRem(w.ctx, w.key("q", "fifo"), 1, id).Err())
	}
	n := w.node("n1-a").start()
	w.eventually("all is mended", func() bool { return n.Stats().Orphans == 4 && n.Stats().Strays == 2 })
	sound := append(append([]string{}, ids[3:45]...), ids[46:]...)
	w.conserved("q", sound)
	w.eventually("it is told", func() bool { return n.log.count("repaired queue q") >= 1 })
	if lines := n.log.count("repaired queue q"); lines > 2 {
		t.Errorf("%d lines", lines)
	}
	if i := w.info("q"); i.Totals.Orphans != 4 || i.Totals.Strays != 2 {
		t.Errorf("%+v", i.Totals)
	}
}

// C049: many overdue jobs in one queue do not delay another queue. C048: each step is
// bounded, so Redis can answer other clients in between.
func TestOtherQueuesStayQuickBesideAnOverdueOne(t *testing.T) {
	testkit.Gate(t)
	w := onRedis(t)
	const overdue = 20_000
	w.must(store.Of(w.client).Register(w.ctx, "b"))
	w.enqueue("a", overdue, queue.JobOptions{Delay: time.Hour})
	w.hasten("a")
	w.enqueue("c", 1, queue.JobOptions{Delay: time.Hour})
	w.hasten("c")
	n := w.node("n1-a")
	var turn atomic.Int64 // of the call that promotes the job of c
	n.line.breakBy(func(command string) error {
		if command == "promote" && w.rdb.ZCard(w.ctx, w.key("c", "delayed")).Val() > 0 {
			turn.Add(1)
		}
		return nil
	})
	n.start()
	w.eventually("the flood begins", func() bool { return n.Stats().Promoted > 0 })
	var worst, ping time.Duration
	probes := 0
	for w.info("a").Delayed > 0 {
		began := time.Now()
		w.must(w.rdb.Ping(w.ctx).Err())
		ping = max(ping, time.Since(began))
		worst = max(worst, w.lateness("b", 20*ms))
		probes++
	}
	t.Logf("%d probes during the flood: lateness at most %v, ping at most %v", probes, worst, ping)
	if turn.Load() > 10 {
		t.Errorf("queue c waited for %d calls", turn.Load())
	}
	if testkit.TimesCount() && (worst > time.Second || ping > 250*ms) {
		t.Errorf("queue b is late by up to %v, a ping took up to %v", worst, ping)
	}
	if i := w.info("a"); i.Waiting != overdue || i.Delayed != 0 {
		t.Errorf("%+v", i)
	}
	if calls := n.line.calls("promote"); calls < overdue/sweepstore.PromoteBatch {
		t.Errorf("%d calls moved %d jobs", calls, overdue)
	}
}

// hasten makes all delayed jobs of a queue overdue.
func (w *world) hasten(q string) {
	w.t.Helper()
	w.must(w.rdb.Eval(w.ctx, `
		local all = redis.call('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')
		for i = 1, #all, 2 do redis.call('ZADD', KEYS[1], all[i + 1] - 3700000, all[i]) end
		return #all`, []string{w.key(q, "delayed")}).Err())
}

// lateness returns how long after its due time a job is promoted.
func (w *world) lateness(q string, delay time.Duration) time.Duration {
	w.t.Helper()
	due := time.Now().Add(delay)
	before := w.info(q).Waiting
	w.enqueue(q, 1, queue.JobOptions{Delay: delay})
	w.eventually("it is promoted", func() bool { return w.info(q).Waiting > before })
	return time.Since(due)
}

func TestTrimContinuesUntilNothingIsLeft(t *testing.T) {
	testkit.Gate(t)
	w := onRedis(t)
	const ended = 1050
	w.enqueue("q", ended, queue.JobOptions{Retention: ms})
	var settled []*jobrun.Result
	for _, c := range w.claim("n2-b", "q", ended) {
		settled = append(settled, c.Settle("n2", nil))
	}
	s, err := jobrun.NewSession(store.Of(w.client), "n3-c")
	w.must(err)
	for len(settled) > 0 { // any session may settle a job if it has the token
		k := min(len(settled), jobrun.MaxSettle)
		_, err := s.Fetch(w.ctx, "q", jobrun.Fetch{Settle: settled[:k]})
		w.must(err)
		settled = settled[k:]
	}
	if i := w.info("q"); i.Completed != ended {
		t.Fatalf("%+v", i)
	}
	n := w.node("n1-a").start()
	w.eventually("all is forgotten", func() bool { return n.Stats().Forgotten == ended })
	w.conserved("q", nil)
}

// When the list of dead jobs is full, the next audit deletes the oldest. A trim and a log
// line for each job would be too many.
func TestAFullDeadListIsTrimmedRarely(t *testing.T) {
	testkit.Gate(t)
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a")
		n.wires[0].AddHook(distance(10 * ms))
		w.must(store.Of(w.client).Register(w.ctx, "q"))
		const limit = 100_000
		w.must(w.client.SetLimits(w.ctx, "q", queue.Limits{DeadLimit: new(limit)}))
		die := func(from, n int) {
			dead := make([]redis.Z, n)
			for i := range dead {
				dead[i] = redis.Z{Score: float64(from + i), Member: fmt.Sprint("j", from+i)}
			}
			w.must(w.rdb.ZAdd(w.ctx, w.key("q", "dead"), dead...).Err())
		}
		die(0, limit)
		n.start()
		w.pass(20 * time.Second)
		before := n.line.calls("trim")
		for i := range 2000 { // 100 a second
			die(limit+i, 1)
			w.pass(10 * ms)
		}
		if trims := n.line.calls("trim") - before; trims > 40 {
			t.Errorf("%d trims in 20 s, want one for each 100 jobs and audit, about 22", trims)
		}
		w.pass(2 * auditEvery)
		if dead := w.info("q").Dead; dead > limit {
			t.Errorf("%d are dead, want at most %d", dead, limit)
		}
	})
}

func TestAtMostFiveQueuesAreAuditedASecond(t *testing.T) {
	t.Parallel()
	a := &auditor{}
	start := time.Now()
	queues := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"}
	a.setQueues(queues, start)
	audits := map[string]int{}
	for at := time.Duration(0); at <= 30*time.Second; at += auditsAtOnce * auditPace {
		due := a.due(start.Add(at))
		if len(due) > auditsAtOnce {
			t.Errorf("%d at once", len(due))
		}
		for _, q := range due {
			audits[q]++
		}
	}
	for _, q := range queues {
		if audits[q] < 3 || audits[q] > 4 {
			t.Errorf("%s was audited %d times in 31 s", q, audits[q])
		}
	}
}

func TestAQueueThatCannotBeReadIsSurveyedAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a")
		w.enqueue("q", 1, queue.JobOptions{})
		w.register("n2-b")
		w.claim("n2-b", "q", 1)
		_, err := store.Of(w.client).MarkDead(w.ctx, "n2-b", w.beatOf("n2-b"))
		w.must(err)
		n.line.breakBy(func(command string) error {
			if command == "hscan" {
				return context.DeadlineExceeded
			}
			return nil
		})
		n.start()
		w.pass(3 * time.Second)
		n.line.breakBy(nil)
		w.pass(2 * time.Second)
		if i := w.info("q"); i.Waiting != 1 {
			t.Errorf("%+v", i)
		}
	})
}

// A failed audit is repeated soon, not after 10 s.
func TestAnAuditThatFailedIsMadeAgainSoon(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		w.must(store.Of(w.client).Register(w.ctx, "q"))
		w.pass(5 * time.Second)
		n.line.breakBy(func(command string) error {
			if command == "trim" {
				return errors.New("i/o timeout")
			}
			return nil
		})
		for range 110 {
			if strings.Contains(n.Stats().Failing, "trim") {
				break
			}
			w.pass(100 * time.Millisecond)
		}
		if n.Stats().Failing == "" {
			t.Fatal("nothing failed")
		}
		n.line.breakBy(nil)
		w.pass(1500 * time.Millisecond)
		if s := n.Stats().Failing; s != "" {
			t.Errorf("1.5 s after the fault: %s", s)
		}
	})
}

// The Watch has never seen a node that registered just before Redis lost its latest
// writes. Such a node is missing since the Watch began.
func TestAHolderIsDeadOnlyIfTheWatchMissesItToo(t *testing.T) {
	t.Parallel()
	start := time.Now()
	at := func(d time.Duration) time.Time { return start.Add(d) }
	a := &auditor{term: newTerm(&Sweeper{o: Options{Session: "me", Silence: 2 * time.Second, Watch: NewWatch()}}, nil), absent: map[string]time.Time{}}
	for i := range 10 {
		a.s.o.Watch.See(at(time.Duration(i)*time.Second), at(time.Duration(i)*time.Second), nil)
	}
	now := at(9 * time.Second)
	if !a.mustWait("new", false, false, now) || len(a.dead.take()) != 0 {
		t.Error("at first sight it is not waited for")
	}
	if !a.mustWait("new", false, false, now.Add(time.Second)) || len(a.dead.take()) != 0 {
		t.Error("after a second it is not waited for")
	}
	if a.mustWait("new", true, false, now.Add(time.Second)) || a.mustWait("me", false, false, now) {
		t.Error("a session is waited for, or oneself")
	}
	if !a.mustWait("new", false, false, now.Add(1900*ms)) || len(a.dead.take()) != 0 {
		t.Error("the wait did not begin anew")
	}
	if a.mustWait("condemned", false, true, now) || len(a.dead.take()) != 1 {
		t.Error("a condemned one is waited for")
	}
	a.s.o.Watch.See(at(10*time.Second), at(10*time.Second), nil)
	a.s.o.Watch.See(at(11*time.Second), at(11*time.Second), nil)
	a.s.o.Watch.See(at(12*time.Second), at(12*time.Second), nil)
	if a.mustWait("new", false, false, at(12900*ms)) || len(a.dead.take()) != 1 {
		t.Error("after two seconds it is not taken for dead")
	}
}

// While its own heartbeats are not answered, a node cannot tell which sessions are missing.
func TestWithoutAnswersNoSessionIsMissing(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a").start()
		w.pass(time.Second)
		n.heart.breakBy(func(string) error { return errors.New("i/o timeout") })
		w.enqueue("q", 3, queue.JobOptions{})
		w.claim("n3-c", "q", 3)
		w.pass(30 * time.Second)
		if s := n.Stats(); s.Reclaimed != 0 || !s.Sweeping {
			t.Fatalf("without a watch: %+v", s)
		}
		n.heart.breakBy(nil)
		w.pass(5 * time.Second)
		if got := n.Stats().Reclaimed; got != 3 {
			t.Errorf("with one again %d jobs were reclaimed", got)
		}
	})
}
