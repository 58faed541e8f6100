package overview

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/queue"
)

const threeDays = 72 * time.Hour

// awaitApproval lets the next job wait for a signal, and returns its id.
func (w *world) awaitApproval(timeout time.Duration) string {
	return w.run(1, jobrun.Wait("approved", timeout))[0].ID
}

// save lets the next job run for some time, save a value and end with a result.
func (w *world) save(d time.Duration, value int, result error) {
	c := w.exchange(jobrun.Fetch{Want: 1})[0]
	w.pass(d)
	check(c.Save(w.ctx, "page", value))
	w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("n1", result)}})
}

// wantFresh checks that the job which has just become ready counts its wait from now on.
func (w *world) wantFresh() {
	w.t.Helper()
	w.pass(30 * time.Second)
	w.want("", "")
	ofOverview, ofClient := must(Read(w.ctx, w.Client, patience)).Queue("mail").OldestWaiting, must(w.Queue(w.ctx, "mail")).OldestWaiting
	if ofOverview != 30*time.Second || ofClient != 30*time.Second {
		w.t.Errorf("the oldest job has waited for %v and %v, want 30s", ofOverview, ofClient)
	}
}

// wantStuckLater checks that this job still gets stuck if nobody takes it.
func (w *world) wantStuckLater() {
	w.t.Helper()
	w.pass(15 * time.Minute)
	w.want("stuck:mail:worker", "for 15 minutes")
}

var resumeCases = map[string]func(w *world){
	"a signal comes after three days": func(w *world) {
		w.add(1, queue.JobOptions{})
		id := w.awaitApproval(2 * threeDays)
		w.pass(threeDays)
		w.want("", "")
		got := must(stuck.OfJob(w.ctx, w.Client, must(w.Job(w.ctx, "mail", id))))
		if got.Cause != stuck.Signal || got.Stuck || got.Age != threeDays || got.Advice != "to send it: kelpie jobs signal -q mail "+id+" approved" {
			w.t.Errorf("got %+v", got)
		}
		check(w.Signal(w.ctx, "mail", id, "approved", nil))
		w.wantFresh()
		w.wantStuckLater()
	},
	"a wait times out after three days": func(w *world) {
		w.add(1, queue.JobOptions{})
		w.awaitApproval(threeDays)
		w.pass(threeDays)
		w.wantFresh()
		w.wantStuckLater()
	},
	"a job expires before its deadline": func(w *world) {
		w.add(1, queue.JobOptions{Expires: time.Hour})
		got := must(stuck.OfJob(w.ctx, w.Client, must(w.Job(w.ctx, "mail", w.awaitApproval(threeDays)))))
		if got.For != "the signal approved, at most until 2026-03-04T12:00:00.000Z; but it does not go on after its expiry at 2026-03-01T13:00:00.000Z" {
			w.t.Errorf("got %+v", got)
		}
	},
	"nobody promotes a job at its deadline": func(w *world) {
		w.add(1, queue.JobOptions{})
		w.awaitApproval(threeDays)
		w.jump(threeDays + 15*time.Minute)
		w.want("stuck:mail:overdue", "")
	},
	"a job moves after an hour": func(w *world) {
		w.add(1, queue.JobOptions{Timeout: 2 * time.Hour})
		w.save(time.Hour, 1, queue.ErrMove)
		w.wantFresh()
		w.wantStuckLater()
	},
	"a program saves beyond its timeout": func(w *world) {
		w.add(1, queue.JobOptions{Timeout: time.Hour})
		c, page := w.exchange(jobrun.Fetch{Want: 1})[0], 0
		w.repeat(4, 30*time.Minute, func() { page++; check(c.Save(w.ctx, "page", page)) })
		w.want("", "")
		w.pass(2 * time.Hour)
		w.want("stuck:mail:timeout", "")
	},
	"a job dies after it has saved": func(w *world) {
		w.add(1, queue.JobOptions{MaxAttempts: 1})
		w.save(time.Second, 1, errors.New("no"))
		problems := must(Read(w.ctx, w.Client, patience)).Problems
		if !slices.ContainsFunc(problems, func(p Problem) bool { return strings.Contains(p.Detail, "a retry goes on from the saved values") }) {
			w.t.Errorf("got %+v", problems)
		}
	},
	"a stop interrupts a job after an hour": func(w *world) {
		w.add(1, queue.JobOptions{Timeout: 2 * time.Hour})
		c := w.exchange(jobrun.Fetch{Want: 1})[0]
		w.pass(time.Hour)
		w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{jobrun.Stopped(c, "n1")}})
		w.want("", "")
		w.wantStuckLater()
	},
	"a job saves new values between its snoozes, and then the same one": func(w *world) {
		w.add(1, queue.JobOptions{})
		page := 0
		w.repeat(5, 5*time.Minute, func() { page++; w.save(0, page, queue.Snooze(time.Minute)) })
		w.want("", "")
		w.repeat(4, 5*time.Minute, func() { w.save(0, page, queue.Snooze(time.Minute)) })
		w.want("stuck:mail:snooze", "")
	},
	"the head of a group waits for three days": func(w *world) {
		w.add(3, strict)
		waitAsHead(w)
	},
	"a head that has failed before waits for three days": func(w *world) {
		w.add(3, strict)
		w.run(1, queue.RetryIn(time.Second, errDown))
		w.pass(time.Minute)
		waitAsHead(w)
	},
	"a head saves the same value and fails every minute": func(w *world) {
		w.add(2, queue.JobOptions{Group: "g", Order: queue.OrderStrict, MaxAttempts: 99})
		w.repeat(7, time.Minute, func() { w.save(0, 1, queue.RetryIn(time.Second, errDown)) })
		w.want("stuck:mail:head", "for 7 minutes")
	},
	"the job of a flow waits for three days": func(w *world) {
		w.startFlow("f", 1, queue.JobOptions{})
		w.sweep(0)
		id := w.awaitApproval(2 * threeDays)
		w.sweep(threeDays)
		w.want("", "")
		check(w.Signal(w.ctx, "mail", id, "approved", nil))
		w.wantFresh()
		w.sweep(15 * time.Minute)
		w.want("stuck:mail:worker flow-stuck:mail:send", "Flow f has not advanced for 15 minutes")
	},
}

func waitAsHead(w *world) {
	id := w.awaitApproval(2 * threeDays)
	w.pass(threeDays)
	w.want("", "")
	check(w.Signal(w.ctx, "mail", id, "approved", nil))
	w.wantFresh()
	w.pass(6 * time.Minute)
	w.want("", "")
	head := w.exchange(jobrun.Fetch{Want: 1})[0]
	w.want("", "")
	w.exchange(jobrun.Fetch{Settle: []*jobrun.Result{head.Settle("n1", nil)}})
	w.want("", "")
}

func TestAWaitOrAMoveIsNoStall(t *testing.T) {
	t.Parallel()
	for name, run := range resumeCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(newWorld(t))
		})
	}
}
