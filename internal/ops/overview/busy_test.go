package overview

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/queue"
)

// waitOf explains a job as "kelpie jobs show" does.
func (w *world) waitOf(id string) stuck.Wait {
	w.problems() // sends the heartbeat
	return must(stuck.OfJob(w.ctx, w.Client, must(w.Job(w.ctx, "mail", id)))).Wait
}

func TestJobsWaitForBusyWorkers(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ node, waitsFor string }{
		"all workers":  {`"workers":2`, "a free worker"},
		"kind_max":     {`"kind_max":{"send":2}`, "--kind-max"},
		"queue_max":    {`"queue_max":{"mail":2}`, "--queue-max"},
		"pull workers": {`"workers":0,"leased":2,"pulled":{"mail":["send"]}`, "a free worker"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.node = `,"active":2,` + tt.node
			w.add(3, queue.JobOptions{Timeout: 30 * time.Minute})
			w.add(1, queue.JobOptions{ID: "last"})
			w.exchange(jobrun.Fetch{Want: 2})
			if got := w.waitOf("last"); !strings.Contains(got.For, tt.waitsFor) {
				t.Errorf("it waits for %s", got.For)
			}
			for _, minutes := range []time.Duration{1, 1, 18} {
				w.pass(minutes * time.Minute)
				w.want("", "")
			}
			w.pass(11 * time.Minute)
			w.want("stuck:mail:timeout", "")
		})
	}
}

func TestAJobBehindManyRemovedOnesHasItsAge(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add(130, queue.JobOptions{})
	for _, err := range w.RemoveAll(w.ctx, "mail", queue.Waiting, queue.Filter{}, false) {
		check(err)
	}
	for range 3 {
		w.add(1, queue.JobOptions{})
		w.jump(time.Minute)
	}
	listed, shown := must(w.Queue(w.ctx, "mail")).OldestWaiting, w.snapshot().Queue("mail").OldestWaiting
	if listed != 3*time.Minute || shown.Truncate(time.Minute) != listed {
		t.Errorf("the oldest job has waited for %v, and in the overview for %v; want 3m", listed, shown)
	}
}

func TestAJobThatIsLeftToOthersSaysWhoLeavesIt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add(1, queue.JobOptions{ID: "risky", MaxAttempts: 2})
	w.add(1, queue.JobOptions{})
	c := w.exchange(jobrun.Fetch{Want: 2})[0]
	jobrun.SetWorker(c, "web:7")
	w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("n1", errDown)}})
	w.pass(20 * time.Minute)
	w.want("stuck:mail:worker", "")
	row := blame.Streak{Leaves: map[string]blame.Leave{"mail": blame.LeavesOwn}, ViewedAt: w.now.UnixMilli()}
	check(breakerstore.Of(w).WriteStreaks(w.ctx, map[string]breakerstore.Streaks{"send": {blame.Worker("web:7"): row, "n2": row}}))
	w.want("", "")
	if got := w.waitOf("risky"); got.Cause != stuck.Breaker || !strings.HasSuffix(got.For, "one attempt left, and is passed over by pull worker web:7") {
		t.Errorf("got %+v", got)
	}
	if got := must(stuck.Why(w.ctx, w.Client, must(w.Job(w.ctx, "mail", "risky")))).Word; got != "breaker" {
		t.Errorf("it waits for %s", got)
	}
}
