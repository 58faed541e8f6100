package overview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

// world is a space with the queue mail, a node, and a clock that jumps. For example:
//
//	w.add(1, queue.JobOptions{ID: "long"})
//	for range 3 {
//		c := w.exchange(jobrun.Fetch{Want: 1})[0]
//		w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{c.Interrupted("n1", queue.ErrShutdown)}})
//	}
//	w.want("stuck:mail:interrupted", "was interrupted 3 times") // the key of the problem, and a part of its text
type world struct {
	*space
	redis *miniredis.Miniredis
	now   time.Time
	node  string // further fields of its description

	// The node claims a job only when the test says so. Without this field, its queue does not count as stalled then.
	seesStandstills bool
}

func newWorld(t *testing.T) *world {
	redistest.NotOnCluster(t, "it has a server of its own")
	w := &world{redis: miniredis.RunT(t), now: noon}
	w.redis.SetTime(noon)
	rdb := redisserver.NewClient(w.redis.Addr(), "")
	t.Cleanup(func() { _ = rdb.Close() })
	w.space = newSpace(t, rdb)
	return w
}

func (w *world) jump(d time.Duration) {
	w.now = w.now.Add(d)
	w.redis.SetTime(w.now)
	must(store.Of(w).Now(w.ctx)) // or the next command would be too old
}

// pass lets time pass while the sweeper works.
func (w *world) pass(d time.Duration) {
	w.jump(d)
	must(sweepstore.Of(w).Promote(w.ctx, "mail", 1))
	check(historystore.Of(w).Fold(w.ctx, []string{"mail"}, w.now))
}

func (w *world) add(n int, o queue.JobOptions) {
	o.Queue = "mail"
	w.enqueue(n, o)
}

// run starts up to n jobs, and ends them with a result.
func (w *world) run(n int, result error) (claims []*jobrun.Claim) {
	claims = w.exchange(jobrun.Fetch{Want: n})
	w.exchange(jobrun.Fetch{Settle: view.Map(claims, func(c *jobrun.Claim) *jobrun.Result { return c.Settle("n1", result) })})
	return claims
}

// repeat calls f, and then lets time pass.
func (w *world) repeat(n int, d time.Duration, f func()) {
	for range n {
		f()
		w.pass(d)
	}
}

// noteLongWait counts a job that has started after over 10 minutes, as a node does.
func (w *world) noteLongWait() {
	w.redis.HSet(store.Of(w).Key("mail", "minutes"), fmt.Sprint(w.now.Unix()/60, " w7"), "1")
}

// problems are those of a first look, without those of the missing sweeper and of miniredis.
func (w *world) problems() []Problem {
	info := `{"queues":{"mail":1},"kinds":["send"],"workers":4,"heartbeat_ms":1000,"minor_format":` + fmt.Sprint(store.MinorFormat) + w.node + `}`
	must(store.Of(w).Heartbeat(w.ctx, store.Heartbeat{Session: "n1-a", Info: []byte(info)}))
	r := newReader(batchingClient(w.ctx, w.Client, &budget{}))
	r.flowSearch.whole = true
	check(r.poll(w.ctx, nil))
	check(r.work(w.ctx, func(int) bool { return true }))
	for _, q := range r.queues {
		q.isQuiet = q.isQuiet && w.seesStandstills
	}
	return filter(r.snapshot(nil).Problems, func(p Problem) bool { return p.Queue != "" || p.Rule == RuleFlowLag })
}

// want checks the keys of all problems, and a text of them.
func (w *world) want(keys, text string) []Problem {
	w.t.Helper()
	all := w.problems()
	if got := view.Map(all, func(p Problem) string { return p.Key }); !slices.Equal(got, strings.Fields(keys)) || !strings.Contains(fmt.Sprint(all), text) {
		w.t.Fatalf("got %+v, want %q with %q", all, keys, text)
	}
	return all
}

var (
	strict  = queue.JobOptions{Group: "g", Order: queue.OrderStrict}
	errDown = errors.New("receiver is down")
)

func (w *world) limitGroups(rate string) {
	w.add(1, queue.JobOptions{})
	w.run(1, nil)
	check(w.Groups("mail").SetDefault(w.ctx, queue.GroupLimit{Rate: new(must(jobdata.ParseRate("rate", rate)))}))
}

func (w *world) limitQueue(l queue.Limits) {
	check(store.Of(w).AddQueues(w.ctx, "mail"))
	check(w.SetLimits(w.ctx, "mail", l))
}

var stuckCases = map[string]func(w *world){
	"a standstill is one problem, from two minutes on": func(w *world) {
		w.seesStandstills = true
		w.add(3, queue.JobOptions{})
		w.run(1, nil)
		w.pass(119 * time.Second)
		w.want("behind:mail", "")
		for _, d := range []time.Duration{2 * time.Second, 5 * time.Minute, time.Hour} {
			w.pass(d)
			w.want("stalled:mail", "2 jobs wait")
		}
		w.run(2, nil)
		w.want("", "")
	},
	"three interruptions in a row": func(w *world) {
		w.add(1, queue.JobOptions{ID: "long"})
		for range 3 {
			w.want("", "")
			c := w.exchange(jobrun.Fetch{Want: 1})[0]
			w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{c.Interrupted("n1", queue.ErrShutdown)}})
		}
		const title = "Job long of kind send in mail was interrupted 3 times without progress."
		w.want("stuck:mail:interrupted", title)
		if r := must(w.Job(w.ctx, "mail", "long")); len(r.Interruptions) != 3 || r.Attempts+r.ErrorCount+len(r.Errors) != 0 {
			w.t.Fatalf("got %+v, want three interruptions and no error", r)
		}
		c := w.exchange(jobrun.Fetch{Want: 1})[0]
		w.want("stuck:mail:interrupted", title)
		w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("n1", queue.Snooze(time.Second))}})
		w.want("", "")
	},
	"a new value ends a row of interruptions": func(w *world) {
		w.add(1, queue.JobOptions{ID: "long"})
		start := func() *jobrun.Claim { return w.exchange(jobrun.Fetch{Want: 1})[0] }
		stop := func(c *jobrun.Claim) {
			w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{c.Interrupted("n1", queue.ErrShutdown)}})
		}
		for range 4 { // only the first of these values is new
			w.want("", "")
			c := start()
			check(c.Save(w.ctx, "page", 1))
			stop(c)
		}
		w.want("stuck:mail:interrupted", "interrupted 3 times")
		c := start()
		check(c.Save(w.ctx, "page", 2))
		w.want("", "")
		stop(c)
		stop(start())
		stop(start())
		w.want("", "")
		stop(start())
		w.want("stuck:mail:interrupted", "interrupted 3 times")
		w.run(1, nil)
		w.want("", "")
	},
	"a failing head": func(w *world) {
		w.add(3, strict)
		head := w.run(1, queue.RetryIn(10*time.Hour, errDown))[0].ID
		w.pass(4 * time.Minute)
		w.want("", "")
		w.pass(2 * time.Minute)
		w.want("stuck:mail:head", "Group g in mail has not advanced for 6 minutes. It has 2 waiting jobs, and waits for job "+head+
			", the head of group g, whose attempt 1 has failed with “receiver is down”; its next attempt is at 2026-03-01T22:00:00.000Z.")
	},
	"a head that fails every minute": func(w *world) {
		w.add(2, queue.JobOptions{Group: "g", Order: queue.OrderSkipDead, MaxAttempts: 99})
		w.repeat(12, time.Minute, func() { w.run(1, queue.RetryIn(time.Second, errDown)) })
		w.want("stuck:mail:head", "for 12 minutes")
	},
	"a head of an old backlog has just failed": func(w *world) {
		w.add(3, strict)
		w.pass(time.Hour)
		w.run(1, queue.RetryIn(time.Minute, errDown))
		w.want("", "")
	},
	"a head that snoozes once": func(w *world) {
		w.add(2, strict)
		w.run(1, queue.Snooze(time.Hour))
		w.pass(16 * time.Minute)
		w.want("stuck:mail:head", "which snoozes")
	},
	"a head that was rescheduled": func(w *world) {
		w.add(2, strict)
		head := w.exchange(jobrun.Fetch{Want: 1})[0]
		w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{head.Released()}})
		must(w.Reschedule(w.ctx, "mail", head.ID, 72*time.Hour, time.Time{}))
		w.pass(16 * time.Minute)
		w.want("stuck:mail:head", "which is delayed")
	},
	"a head that runs, and then runs too long": func(w *world) {
		w.add(2, queue.JobOptions{Group: "g", Order: queue.OrderStrict, Timeout: time.Hour})
		w.exchange(jobrun.Fetch{Want: 2})
		w.pass(59 * time.Minute)
		w.want("", "")
		w.pass(2 * time.Minute)
		w.want("stuck:mail:timeout", "on n1, which is past its timeout of 1h0m0s")
	},
	"a dead head has its own rule": func(w *world) {
		w.add(2, strict)
		w.run(1, queue.Discard(errDown))
		w.pass(2 * time.Hour)
		w.want("blocked:mail", "")
	},
	"a dead head that cannot be retried": func(w *world) {
		w.add(1, queue.JobOptions{Group: "g", Order: queue.OrderStrict, Expires: time.Minute})
		next := must(w.Enqueue(w.ctx, queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "mail", Group: "g"}}))
		head := w.run(1, queue.Discard(errDown))[0].ID
		w.pass(time.Hour)
		if got := must(stuck.OfJob(w.ctx, w.Client, must(w.Job(w.ctx, "mail", next)))); !got.Stuck || got.Advice != "to go on without it: kelpie jobs remove -q mail "+head {
			w.t.Errorf("got %+v", got)
		}
	},
	"a hold of a day": func(w *world) {
		w.add(2, queue.JobOptions{Group: "g"})
		c := w.exchange(jobrun.Fetch{Want: 1})[0]
		c.Run(w.ctx, func(_ context.Context, c *jobrun.Claim) error { c.HoldGroup(24 * time.Hour); return nil }, func(error) {})
		w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("n1", nil)}})
		w.pass(16 * time.Minute)
		w.want("stuck:mail:hold", "kelpie groups resume mail g")
	},
	"a pause of a queue": func(w *world) {
		w.add(1, queue.JobOptions{})
		check(w.Pause(w.ctx, "mail"))
		w.pass(59 * time.Minute)
		w.want("", "")
		w.pass(2 * time.Minute)
		w.want("paused:mail", "")
	},
	"a pause of a group": func(w *world) {
		w.add(1, queue.JobOptions{Group: "g"})
		check(w.Groups("mail").Pause(w.ctx, "g"))
		w.run(1, nil)
		w.pass(59 * time.Minute)
		w.want("", "")
		w.pass(2 * time.Minute)
		w.want("paused:mail:groups", "")
	},
	"due times": func(w *world) {
		w.add(3, queue.JobOptions{})
		w.run(1, queue.Snooze(72*time.Hour))
		w.run(1, queue.RetryIn(72*time.Hour, errDown))
		w.run(1, nil)
		w.add(1, queue.JobOptions{Delay: 72 * time.Hour})
		w.pass(48 * time.Hour)
		w.want("", "")
	},
	"a job snoozes for ever, behind many delayed ones": func(w *world) {
		w.add(1, queue.JobOptions{})
		w.add(120, queue.JobOptions{Delay: 20 * time.Minute})
		w.repeat(3, 5*time.Minute, func() { w.run(1, queue.Snooze(time.Minute)) })
		w.run(1, queue.Snooze(time.Hour))
		w.want("stuck:mail:snooze", "for 15 minutes")
	},
	"a job is put aside for ever": func(w *world) {
		w.add(1, queue.JobOptions{})
		for range 4 {
			w.pass(5 * time.Minute)
			w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{w.exchange(jobrun.Fetch{Want: 1})[0].Unserved()}})
		}
		w.want("stuck:mail:handler", "a handler for the kind send")
	},
	"a Python task has moved to another module": func(w *world) {
		w.add(1, queue.JobOptions{Meta: jobdata.MetaOf(map[string]string{"kelpie.task": "sms.send"})})
		for range 3 {
			w.want("", "")
			w.pass(45 * time.Second)
			w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{w.exchange(jobrun.Fetch{Want: 1})[0].UnservedHere()}})
		}
		w.want("stuck:mail:handler", `give it its kind: @app.task("send")`)
	},
	"nobody promotes a due job": func(w *world) {
		w.add(1, queue.JobOptions{Delay: time.Hour})
		w.jump(74 * time.Minute)
		w.want("", "")
		w.jump(time.Minute)
		w.want("stuck:mail:overdue", "kelpie sweeper")
	},
	"nobody takes a job": func(w *world) {
		w.add(1, queue.JobOptions{})
		w.pass(14 * time.Minute)
		w.want("", "")
		w.node = `,"draining":true`
		w.pass(time.Minute)
		w.want("unserved:mail", "are drained: n1")
	},
	"nobody takes the job of a group whose rate allows it": func(w *world) {
		w.limitGroups("1/h")
		w.add(2, queue.JobOptions{Group: "g"})
		w.run(2, nil)
		w.pass(59 * time.Minute)
		w.want("", "")
		w.pass(20 * time.Minute)
		w.want("stuck:mail:worker", "")
	},
	"a breaker is open": func(w *world) {
		w.add(1, queue.JobOptions{})
		w.node = `,"breakers":[{"kind":"send","queue":"mail","error":"disk full","open":true}]`
		w.pass(16 * time.Minute)
		w.want("stuck:mail:breaker", "which is open after the error “disk full”")
	},
	"a low priority starves": func(w *world) {
		w.add(1, queue.JobOptions{Priority: new(1)})
		w.add(1, queue.JobOptions{})
		w.repeat(16, time.Minute, func() { w.add(1, queue.JobOptions{}); w.run(1, nil) })
		w.want("stuck:mail:priority", "jobs above its priority of 1 go first")
	},
	"a low priority starves behind a backlog that stays as long as it is": func(w *world) {
		w.add(1, queue.JobOptions{Priority: new(1)})
		w.add(12, queue.JobOptions{})
		w.repeat(30, time.Minute, func() { w.add(1, queue.JobOptions{}); w.run(1, nil) })
		w.noteLongWait()
		w.want("stuck:mail:priority", "jobs above its priority of 1 go first")
	},
	"a backlog starts its jobs beside new ones of a high priority": func(w *world) {
		w.add(20, queue.JobOptions{})
		w.repeat(30, time.Minute, func() { w.add(1, queue.JobOptions{}); w.run(1, nil) })
		w.add(1, queue.JobOptions{Priority: new(9)})
		w.noteLongWait()
		w.want("", "")
	},
	"a low priority waits behind a backlog that shrinks": func(w *world) {
		w.add(1, queue.JobOptions{Priority: new(1)})
		w.add(30, queue.JobOptions{})
		w.repeat(6, 10*time.Minute, func() { w.want("", ""); w.run(2, nil) })
	},
	"workers work a backlog off": func(w *world) {
		w.add(30, queue.JobOptions{})
		w.repeat(6, 10*time.Minute, func() { w.want("", ""); w.run(2, nil) })
	},
	"a backlog stays as long as it is": func(w *world) {
		w.add(9, queue.JobOptions{})
		w.repeat(8, 5*time.Minute, func() { w.add(1, queue.JobOptions{}); w.run(1, nil) })
		w.exchange(jobrun.Fetch{Want: 1})
		w.want("", "")
	},
	"a long job has the only place": func(w *world) {
		w.limitQueue(queue.Limits{Active: new(1)})
		w.add(2, queue.JobOptions{Timeout: time.Hour})
		w.exchange(jobrun.Fetch{Want: 2})
		w.pass(50 * time.Minute)
		w.want("", "")
	},
	"the rate of a queue works a backlog off": func(w *world) {
		w.limitQueue(queue.Limits{Rate: new(must(jobdata.ParseRate("rate", "2/h")))})
		w.add(20, queue.JobOptions{})
		w.add(2, queue.JobOptions{Priority: new(1)})
		w.repeat(13, 20*time.Minute, func() { w.run(9, nil); w.want("", "") })
	},
	"the rate of a group works a backlog off": func(w *world) {
		w.limitGroups("2/h")
		w.add(20, strict)
		w.repeat(13, 20*time.Minute, func() { w.run(9, nil); w.want("", "") })
	},
	"a backlog outgrows its rate": func(w *world) {
		w.limitGroups("4/h")
		grow := func() { w.add(3, queue.JobOptions{Group: "g"}); w.run(9, nil) }
		w.repeat(6, 15*time.Minute, grow)
		grow()
		w.want("", "")
		w.repeat(5, 15*time.Minute, grow)
		grow()
		w.want("behind:mail:throttled", "more jobs than its rates and limits allow")
	},
}

func TestWhatDoesNotAdvanceIsAProblem(t *testing.T) {
	t.Parallel()
	for name, run := range stuckCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(newWorld(t))
		})
	}
}

func TestTheSearchFindsOneStuckGroupAmongMany(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	s.enqueue(1, queue.JobOptions{Queue: "mail", Group: "g", Order: queue.OrderStrict})
	s.enqueueOld(1, "g")
	head := s.exchange(jobrun.Fetch{Want: 1})[0]
	s.exchange(jobrun.Fetch{Settle: []*jobrun.Result{head.Released()}})
	must(s.Reschedule(s.ctx, "mail", head.ID, time.Hour, time.Time{}))
	var others []any // groups that have used their rate
	for i := range 20_000 {
		others = append(others, fmt.Sprint("user-", i), fmt.Sprint(i+9, " 1 0 9000000000000000 0 1"))
	}
	check(store.Of(s).Redis.HSet(s.ctx, store.Of(s).Key("mail", "groups"), others...).Err())
	if got := s.snapshot(); !has(got.Problems, "stuck:mail:head") || got.Queue("mail").CountingStuck {
		t.Fatalf("got %+v", got.Problems)
	}
	s.reader.searchAgain()
	must(s.reader.readStuck(s.ctx))
	if must(s.reader.readStuck(s.ctx)) || !has(s.reader.snapshot(nil).Problems, "stuck:mail:head") {
		t.Error("a later search takes several steps for one poll, or has forgotten the group")
	}
	must(s.Cancel(s.ctx, "mail", head.ID))
	s.exchange(jobrun.Fetch{Want: 1})
	s.reader.searchAgain()
	if got := s.snapshot(); has(got.Problems, "stuck:mail:head") {
		t.Errorf("without its head: %+v", got.Problems)
	}
}

func TestAFullRedisComesBeforeARetry(t *testing.T) {
	s := judged(func(s *scene) { s.die(10); s.Redis.Bytes, s.Redis.MaxBytes = 101, 100 }, store.Silence{})
	if advice := s.Problems[0].Advice; !strings.HasPrefix(advice, "Redis is full, so first raise maxmemory or remove jobs; then kelpie dead retry") {
		t.Errorf("got %s", advice)
	}
}
