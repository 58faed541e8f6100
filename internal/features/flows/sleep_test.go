package flows

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const threeDays = 72 * time.Hour

// quiet is a flow in a world without faults, with a clock that only the test moves.
type quiet struct {
	*world
	t      *testing.T
	runner *Runner
	flow   *Flow
}

// newQuiet starts a flow of batches whose payloads are "<step>.<index>".
func newQuiet(t *testing.T, steps ...modelStep) *quiet {
	b := newBench(t)
	w := &world{random: rand.New(rand.NewPCG(1, 0)), redis: b.plain, now: 2e12, met: map[string]int{}, history: newHistory(), uid: "u", calm: true, stepBytes: 1 << 20, steps: steps}
	b.world, w.client = w, must(queue.New(b.hooked, queue.Options{}))
	w.store = store.Of(w.client)
	w.session = must(jobrun.NewSession(w.store, "worker"))
	w.start(background, nil)
	return &quiet{w, t, NewRunner(w.client, nil), must(Get(background, w.client, "model"))}
}

func delayedStep(name string, jobs int, delay time.Duration, after ...string) modelStep {
	return modelStep{Definition{Name: name, Batch: true, After: after, Request: queue.Request{Kind: "k", JobOptions: queue.JobOptions{Queue: "a", Delay: delay}}}, jobs}
}

// pass lets time go by, and returns how many passes the flow has asked for meanwhile.
func (q *quiet) pass(d time.Duration) (passes int) {
	for end := q.now + d.Milliseconds(); ; passes++ {
		_, hinted := q.runner.ends.next(nil)
		hints := q.runner.ends.take(q.uid)
		due := int64(must(q.redis.ZScore(background, q.store.Keys.Flow("", "due"), q.uid).Result()))
		if !hinted && (due > end || due == 0) {
			q.wait(end - q.now)
			must(0, q.flow.Refresh(background))
			return passes
		}
		if !hinted {
			q.wait(max(due-q.now, 0))
		}
		q.spawn("sweeper", func(ctx context.Context, _ *task) {
			if out := must(q.runner.Pass(ctx, q.uid, hints)); len(out.Hints) > 0 {
				q.runner.ends.add(q.uid, out.Hints...)
			}
		}).finish()
	}
}

// walk lets the watch check all flows once.
func (q *quiet) walk() {
	must(0, q.runner.Walk(background, false, func(uid string) { q.runner.ends.add(uid, ScanHint) }))
}

func (q *quiet) want(want string) {
	q.t.Helper()
	got := string(q.flow.State)
	for _, s := range q.flow.Steps {
		got += fmt.Sprintf(", %s %d+%d/%d", s.State, s.Completed, s.Failed, s.Jobs)
	}
	if got != want {
		q.t.Fatalf("the flow is\n%s, want\n%s", got, want)
	}
}

func (q *quiet) onJob(script *store.Script, args ...any) {
	q.turn++
	must(q.store.Run(background, script, "a", append([]any{"operator", q.turn, q.now}, args...)...))
}

// ordered puts the jobs of a step into a strict group.
func ordered(s modelStep) modelStep {
	s.Request.Group, s.Request.Order = inGroup.Group, inGroup.Order
	return s
}

func expiring(s modelStep, after time.Duration) modelStep {
	s.Request.Expires = after
	return s
}

func TestAFlowSleepsWhileItOnlyWaitsForItsJobs(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		steps  []modelStep
		asleep bool
	}{
		"a delayed job":             {[]modelStep{delayedStep("s0", 1, threeDays), delayedStep("s1", 1, 0, "s0")}, true},
		"a job that waits":          {[]modelStep{delayedStep("s0", 1, threeDays), delayedStep("s1", 1, 0)}, true},
		"several pages":             {[]modelStep{delayedStep("s0", flowrules.PageJobs+1, 0), delayedStep("s1", 1, time.Hour)}, true},
		"one ordered job":           {[]modelStep{ordered(delayedStep("s0", 1, 0))}, true},
		"ordered jobs":              {[]modelStep{ordered(delayedStep("s0", 2, 0))}, false},
		"delayed ordered jobs":      {[]modelStep{ordered(delayedStep("s0", flowrules.PageJobs+1, threeDays)), delayedStep("s1", 1, time.Hour)}, true},
		"ordered jobs are due soon": {[]modelStep{ordered(delayedStep("s0", 2, 2*time.Minute))}, false},
		"a job expires later":       {[]modelStep{expiring(delayedStep("s0", 1, 0), time.Hour)}, true},
		"a job expires meanwhile":   {[]modelStep{expiring(delayedStep("s0", 1, 0), 5*time.Minute)}, false},
	} {
		q := newQuiet(t, tt.steps...)
		q.pass(70 * time.Second)
		if passes := q.pass(10 * time.Minute); (passes == 0) != tt.asleep {
			t.Errorf("%s: %d passes in 10 minutes", name, passes)
		}
	}
}

func TestDelayedOrderedJobsAreScannedTwiceADayAndWhenTheyAreDue(t *testing.T) {
	t.Parallel()
	q := newQuiet(t, ordered(delayedStep("s0", 2, threeDays)))
	if passes := q.pass(threeDays - time.Millisecond); passes != 2+5 {
		t.Errorf("%d passes", passes)
	}
	if passes := q.pass(time.Millisecond); passes != 1 || q.flow.record.Sleep.Asleep {
		t.Errorf("%d passes at the due time, and %+v", passes, q.flow.record.Sleep)
	}
}

func TestASleepingFlowNoticesWhatOperatorsDo(t *testing.T) {
	t.Parallel()
	const id, failed, advanced = "flow:u:0:0", "failed, failed 0+1/1, skipped 0+0/1", "running, completed 1+0/1, running 0+0/1"
	complete := func(q *quiet) {
		job := must(q.session.Fetch(background, "a", jobrun.Fetch{Want: 1})).Claims[0]
		must(jobrun.SettleResumed(background, q.store, "a", []*jobrun.Result{job.Settle("node", nil)}))
	}
	for name, tt := range map[string]struct {
		act  func(*quiet)
		want string
	}{
		"cancel":   {func(q *quiet) { q.onJob(store.CancelScript, "", id) }, failed},
		"remove":   {func(q *quiet) { q.onJob(store.RemoveScript, "", "0", id) }, failed},
		"run now":  {func(q *quiet) { q.onJob(store.RescheduleScript, "", 0, "", 0, 0, 0, id); complete(q) }, advanced},
		"the flow": {func(q *quiet) { must(0, q.flow.Cancel(background)) }, "cancelled, failed 0+1/1, skipped 0+0/1"},
		"reschedule": {func(q *quiet) {
			q.onJob(store.RescheduleScript, "", time.Hour.Milliseconds(), "", 0, 0, 0, id)
			q.pass(time.Hour)
			q.onJob(store.RescheduleScript, "", 0, "", 0, 0, 0, id) // in place of the promotion
			complete(q)
		}, advanced},
	} {
		t.Run(name, func(t *testing.T) {
			for _, announced := range []bool{true, name == "the flow"} {
				q := newQuiet(t, delayedStep("s0", 1, threeDays), delayedStep("s1", 1, 0, "s0"))
				q.pass(time.Hour)
				if tt.act(q); announced {
					q.runner.ends.add(q.uid, id)
				} else {
					q.pass(0)
					q.want("running, running 0+0/1, blocked 0+0/1")
					q.walk()
				}
				q.pass(2 * time.Second)
				q.want(tt.want)
			}
		})
	}
}

func TestTheWatchFindsALostJobBehindManyFlows(t *testing.T) {
	t.Parallel()
	q := newQuiet(t, delayedStep("s0", 1, time.Hour), delayedStep("s1", 1, threeDays))
	q.pass(time.Minute)
	others := []redis.Z{{Score: watchPage + 1, Member: q.uid}}
	for i := range watchPage {
		others = append(others, redis.Z{Score: float64(i + 1), Member: fmt.Sprint(i)})
	}
	must(q.redis.ZAdd(background, q.store.Keys.Flow("", "running"), others...).Result())
	for _, lost := range []bool{false, true} {
		if lost {
			q.redis.ZRem(background, q.store.Key("a", "delayed"), "flow:u:1:0")
			q.redis.HDel(background, q.store.Key("a", "jobs"), "flow:u:1:0")
		}
		q.walk()
		if passes, delayed := q.pass(0), q.redis.ZCard(background, q.store.Key("a", "delayed")).Val(); (passes > 0) != lost || delayed != 2 {
			t.Errorf("a job was lost: %v; %d passes, %d delayed jobs", lost, passes, delayed)
		}
	}
}
