package scheduler

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// world is a Scheduler on a Redis whose clock the test sets. For example:
//
//	w := newWorld(t)
//	w.set(minutely("s"))
//	w.at(1) // minutes after noon
//	w.at(2)
//	w.want("jobs", w.waiting(), "[1 2]")
type world struct {
	*Scheduler
	t     *testing.T
	redis *miniredis.Miniredis
	lines strings.Builder // the log
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, redis: miniredis.RunT(t)}
	w.redis.SetTime(noon)
	// miniredis interprets Lua in Go. With the race detector, a script for 100 ticks takes longer than the usual time-out.
	rdb := redis.NewClient(&redis.Options{Addr: w.redis.Addr(), ReadTimeout: time.Minute})
	c, err := queue.New(rdb, queue.Options{})
	w.must(err)
	t.Cleanup(func() { _, _ = c.Close(), rdb.Close() })
	w.Scheduler = New(c, zerolog.New(&w.lines), &Counters{})
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) want(what string, got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Errorf("%s: %v, want %v", what, got, want)
	}
}

// minutely returns a schedule that fires every minute.
func minutely(name string) queue.Schedule {
	return queue.Schedule{Name: name, Cron: "@every 1m", Job: queue.Request{Kind: "k"}}
}

func (w *world) set(s queue.Schedule) { w.t.Helper(); w.must(w.client.SetSchedule(w.t.Context(), s)) }

// at sets the clock to some minutes after noon, and takes steps until no work is left.
func (w *world) at(minutes float64) {
	w.t.Helper()
	w.redis.SetTime(noon.Add(time.Duration(minutes * float64(time.Minute))))
	w.apps.checked = time.Time{}
	for range 20 {
		wait, err := w.Step(w.t.Context(), 5)
		if w.must(err); wait > 0 {
			return
		}
	}
	w.t.Fatal("the steps do not end")
}

func (w *world) info(name string) queue.ScheduleInfo {
	w.t.Helper()
	s, err := w.client.Schedule(w.t.Context(), name)
	w.must(err)
	return s
}

// waiting returns the due times of the waiting jobs, in minutes after noon.
func (w *world) waiting() (minutes []float64) {
	for r, err := range w.client.Jobs(w.t.Context(), queue.DefaultQueue, queue.Waiting) {
		w.must(err)
		minutes = append(minutes, r.DueAt.Sub(noon).Minutes())
	}
	return minutes
}

// C063, C064: the outage ends with a new sweeper, or with one that was frozen.
func TestMissedTicks(t *testing.T) {
	for policy, jobs := range map[queue.MissedPolicy]int{queue.MissedSkip: 0, queue.MissedOnce: 1, queue.MissedAll: 100} {
		for _, frozen := range []bool{false, true} {
			w, s := newWorld(t), minutely("s")
			s.Missed = policy
			if w.set(s); frozen {
				w.at(0)
			}
			w.at(1560.5)
			w.at(1561.125) // late, but not missed
			w.want("jobs", len(w.waiting()), jobs+1)
			w.want("first job", w.waiting()[0], 1561-jobs)
			w.want("history", len(w.info("s").Runs), min(jobs+1, 20))
			w.want("given up", []int64{w.info("s").MissedTicks, w.count.Missed.Load()}, []int{1560 - jobs, 1560 - jobs})
			w.want("log lines", strings.Count(w.lines.String(), fmt.Sprintf(`"ticks":%d`, 1560-jobs)), 1)
		}
	}
}

// C066: the first job runs at the second tick, and fails for good before the third.
func TestOverlap(t *testing.T) {
	for policy, want := range map[queue.OverlapPolicy]string{
		queue.OverlapAllow:   "4 waiting, 3 waiting, 2 waiting, 1 dead, 0 skipped",
		queue.OverlapSkip:    "3 waiting, 1 dead, 2 skipped",
		queue.OverlapReplace: "4 waiting, 3 cancelled, 2 cancelled, 1 cancelled, 0 skipped",
	} {
		w, s := newWorld(t), minutely("s")
		s.Overlap = policy
		w.set(s)
		w.at(1)
		session, err := jobrun.NewSession(w.store.Store, "n-1")
		w.must(err)
		got, err := session.Fetch(t.Context(), queue.DefaultQueue, jobrun.Fetch{Want: 1})
		w.must(err)
		w.at(2)
		_, err = session.Fetch(t.Context(), queue.DefaultQueue, jobrun.Fetch{Settle: []*jobrun.Result{got.Claims[0].Settle("n", queue.Discard(errors.New("failed")))}})
		w.must(err)
		w.at(4) // two ticks in one call
		var runs strings.Builder
		for _, r := range w.info("s").Runs {
			fmt.Fprintf(&runs, "%d %s, ", r.Tick.Minute(), r.State)
		}
		w.want(string(policy), fmt.Sprint(runs.String(), w.info("s").SkippedTicks, " skipped"), want)
		_, err = w.client.RunSchedule(t.Context(), "s")
		w.want("a manual run is refused", errors.Is(err, queue.ErrWrongState), policy == queue.OverlapSkip)
		w.want("one job waits", len(w.waiting()) == 1, policy != queue.OverlapAllow)
	}
}

func TestAnExpiredJobMakesNoScheduleSkip(t *testing.T) {
	w, s := newWorld(t), minutely("s")
	s.Overlap, s.Job.Expires = queue.OverlapSkip, 90*time.Second
	w.set(s)
	for _, minute := range []float64{1, 2, 3} {
		w.at(minute)
	}
	var runs strings.Builder
	for _, r := range w.info("s").Runs {
		fmt.Fprintf(&runs, "%d %s, ", r.Tick.Minute(), r.State)
	}
	w.want("runs", fmt.Sprint(runs.String(), w.info("s").SkippedTicks, " skipped"), "3 waiting, 1 cancelled, 1 skipped")
}

// C061
func TestTwoSchedulersFireEachTickOnce(t *testing.T) {
	w := newWorld(t)
	w.set(minutely("s"))
	other := New(w.client, zerolog.Nop(), w.count)
	for _, minute := range []float64{0, 0, 1, 1, 1, 2, 2} {
		w.at(minute)
		w.Scheduler, other = other, w.Scheduler
	}
	early, err := w.store.Fire(t.Context(), queue.DefaultQueue, 5, w.entries[0].plan(noon.Add(3*time.Minute)))
	w.must(err)
	w.want("a tick in the future", early[0].Outcome, schedulestore.TickEarly)
	w.redis.SetTime(noon.Add(3 * time.Minute))
	_, err = w.Step(t.Context(), 4)
	w.want("a lower epoch is refused", errors.As(err, new(*store.FencedError)), true)
	w.want("jobs", w.waiting(), "[1 2]")
}

func TestTicksThatRedisLostFireAgain(t *testing.T) {
	w := newWorld(t)
	w.set(minutely("s"))
	lose := func() {
		w.must(w.store.Redis.Del(t.Context(), w.store.Keys.List(queue.DefaultQueue, []string{"jobs", "fifo", "fired"})...).Err())
	}
	w.at(1)
	lose()
	w.refreshed = w.refreshed.Add(-refreshEvery)
	w.at(1.5)
	w.want("after a refresh", w.waiting(), "[1]")
	lose()
	w.at(2)
	w.want("at the next tick", w.waiting(), "[1 2]")
}

func TestClockIsSetBack(t *testing.T) {
	w := newWorld(t)
	w.set(minutely("s"))
	for _, minute := range []float64{1, 2, -60, 1, 2, 3, -3000, -2999} {
		w.at(minute)
	}
	w.want("jobs", w.waiting(), "[1 2 0 3 -2999]") // 0 is the latest missed tick after -60, and 1 and 2 do not fire again
	w.want("log lines", strings.Count(w.lines.String(), "starts again from now"), 2)
}

func TestChangesOfASchedule(t *testing.T) {
	w, s := newWorld(t), minutely("s")
	w.set(s)
	w.at(0.5)
	s.Job.Payload = []byte("keeps the ticks")
	w.set(s)
	w.at(1)
	w.must(w.client.PauseSchedule(t.Context(), "s"))
	w.set(s)
	w.at(5.5)
	w.must(w.client.ResumeSchedule(t.Context(), "s"))
	w.at(6)
	w.want("missed", w.info("s").MissedTicks, 0)
	s.Job.Queue = "other"
	w.set(s)
	w.at(7)
	w.want("runs in the new queue", len(w.info("s").Runs), 1)
	w.must(w.client.RemoveSchedule(t.Context(), "s"))
	w.at(8)
	w.want("jobs", w.waiting(), "[1 6]")
	w.want("history is left", strings.Contains(fmt.Sprint(w.redis.Keys()), "fired"), false)
}

func TestATickCreatesARemovedQueueAgain(t *testing.T) {
	w, s := newWorld(t), minutely("s")
	s.Missed = queue.MissedSkip
	w.set(s)
	w.at(1.5)
	w.must(w.client.RemoveQueue(t.Context(), queue.DefaultQueue))
	w.at(2)
	q, err := w.client.Queue(t.Context(), queue.DefaultQueue)
	w.must(err)
	w.want("jobs", q.Waiting, 1)
	w.want("time to live", w.redis.TTL(w.store.Key(q.Name, "meta")), "0s")
}

// C056
func TestABrokenScheduleStopsNoOther(t *testing.T) {
	w, s := newWorld(t), minutely("foreign")
	w.redis.HSet(w.store.Keys.Shared("schedules"), "never", `{"cron":"0 0 31 4 *"}`, "garbage", "{")
	s.Job.Queue, s.Cron = "foreign", "@every 30s"
	w.set(s)
	w.set(minutely("s"))
	w.must(w.redis.Set(w.store.Key("foreign", "fifo"), "text"))
	w.redis.SetTime(noon.Add(time.Minute))
	_, first := w.Step(t.Context(), 5)
	w.want("wrong type", errors.Is(first, queue.ErrWrongType), true)
	w.want("jobs", w.waiting(), "[1]")
	w.want("overdue", w.info("foreign").Overdue, "30s")
	w.want("never fires", strings.Contains(w.info("never").Broken, "never fires"), true)
	w.must(w.client.RemoveSchedule(t.Context(), "garbage"))
}

// beforeFiredIsRead is a hook of a Redis client.
type beforeFiredIsRead func()

func (beforeFiredIsRead) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (beforeFiredIsRead) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (f beforeFiredIsRead) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if cmds[0].Name() == "hmget" {
			f()
		}
		return next(ctx, cmds)
	}
}

func TestARemovalDuringAStepRepeatsNoTick(t *testing.T) {
	w := newWorld(t)
	w.set(minutely("s"))
	w.at(1)
	w.store.Redis.AddHook(beforeFiredIsRead(sync.OnceFunc(func() { w.must(w.client.RemoveSchedule(t.Context(), "s")) })))
	w.refreshed = time.Time{}
	w.at(1.5)
	w.want("jobs", w.waiting(), "[1]")
}

func TestAnExpiredTickDoesNotBlockThePunctualOne(t *testing.T) {
	w, s := newWorld(t), minutely("s")
	s.Overlap, s.Job.Expires = queue.OverlapSkip, 30*time.Second
	w.set(s)
	w.at(3)
	w.want("jobs", w.waiting(), "[3]")
	w.want("given up", w.info("s").MissedTicks, 2)
}
