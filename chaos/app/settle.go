package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/queue"
)

// In a chaos run, the user's load command enqueues jobs, and the user's check command tests what their handlers
// have done. The check may run only when all those jobs have ended, and the application cannot say when that is. So
// the run watches the logs of the queues until no job is pending and none has moved for 2 seconds. It cuts retries
// and snoozes short, because their delays could last hours. If jobs wait that no copy of the application runs, or
// new jobs keep coming, the wait ends with an error that says so.

const (
	quiet       = 2 * time.Second  // no job may move for this long before a run ends: a frozen attempt may still write
	minPatience = 10 * time.Second // the shortest wait for a job to move; enough to elect a new sweeper
	mostWakes   = 3                // the most snoozes that are cut short for one job, which may snooze until a time of day
)

// awaitJobs waits for the jobs of the load, and then runs its delayed jobs.
func (r *run) awaitJobs(ctx context.Context, end *ending) error {
	r.mu.Lock()
	r.log.loaded = true
	r.mu.Unlock()
	for {
		if err := r.awaitIdle(ctx, end); err != nil {
			return err
		}
		if found, err := r.advanceDelayed(ctx); err != nil || !found {
			return err
		}
	}
}

// awaitIdle waits until no job is waiting, active or due within Settle, and no row waits in the outbox. If the only
// waiting jobs are those that advanceDelayed has made due, and no copy takes them, it returns without an error, and
// the judge reports those jobs.
func (r *run) awaitIdle(ctx context.Context, end *ending) error {
	began := time.Now()
	for idle := false; ; {
		err, wasIdle := history.Sleep(ctx, 2*readEvery), idle
		// The outbox is read before the logs, so that the logs contain the jobs of all deleted rows.
		if err == nil && idle && r.ReadOutbox != nil {
			if end.outbox, err = r.ReadOutbox(ctx); err != nil {
				return fmt.Errorf("--outbox: %w", err)
			}
		}
		if err = cmp.Or(err, r.readLogs(ctx), r.endUnreadable(ctx), r.hurry(ctx)); err != nil {
			return err
		}
		r.mu.Lock()
		busy, waiting := r.log.unfinished(r.Settle)
		still := time.Since(slices.MaxFunc([]time.Time{began, r.log.moved, r.lastFault()}, time.Time.Compare))
		patience := max(r.Settle, minPatience)
		if len(waiting) > 0 && r.firstNotJoined() >= 0 {
			patience += r.StartTimeout
		}
		if still > patience && r.log.onlyAdvanced(waiting) {
			waiting = nil
		}
		r.mu.Unlock()
		idle = len(busy)+len(waiting) == 0 && still > quiet && (still > patience || !r.flowsRun(ctx))
		switch rows := int(end.outbox.Pending - end.outbox.Held); { // held rows wait behind a bad one
		case idle && wasIdle && rows == 0:
			return nil
		case idle && wasIdle && time.Since(began) > r.Timeout:
			return fmt.Errorf("the outbox still has %s %v after the load (--timeout)", plural(rows, "row"), r.Timeout)
		case len(busy) == 0 && len(waiting) > 0 && still > patience:
			return stranded{fmt.Errorf("jobs wait that nobody runs: %s. No copy serves their queue or kind, or a pause, a limit or a dead job holds them back", r.describe(ctx, waiting))}
		case len(busy)+len(waiting) > 0 && time.Since(began) > r.Timeout:
			return fmt.Errorf("jobs have not ended %v after the load (--timeout): %s", r.Timeout, r.describe(ctx, append(busy, waiting...)))
		case time.Since(began) > r.Timeout+patience:
			return fmt.Errorf("new jobs still come %v after the load (--timeout)", r.Timeout)
		}
	}
}

// Why a job is delayed. The texts are for notes.
const (
	forDelay  = "a delay beyond --settle"
	forRetry  = "a retry"
	forSignal = "a signal"
	forSnooze = "the end of a snooze"
)

// waitsFor says why a job is delayed. It returns "" if it is not, or only for lack of a handler
// or because of an overlap.
func (j *job) waitsFor() string {
	switch {
	case j.state.Place != life.Delayed || j.state.Unserved || j.waitsForStale():
		return ""
	case len(j.attempts) == 0:
		return forDelay
	case j.last().waits:
		return forSignal
	case j.last().verb == string(jobdata.OutcomeSnooze):
		return forSnooze
	case j.last().verb == string(jobdata.OutcomeRetry), j.last().verb == crashed:
		return forRetry
	}
	return forDelay
}

// mustHurry reports whether the run cuts the delay of a job short, to see how the job ends. It does so for every
// retry, and up to mostWakes times for a snooze that lasts longer than the duration "soon". A short snooze is also
// cut short if the job has already spent an attempt. That may be a retry that a node puts off because it suspects
// an outage, and the node would put it off again and again.
func (j *job) mustHurry(soon time.Duration) bool {
	mayLast := !j.isPending(soon) || j.state.Spent > 0
	mustWake := j.waitsFor() == forSnooze && mayLast && j.woken < mostWakes
	return j.waitsFor() == forRetry || mustWake
}

// hurry makes the jobs due for which mustHurry is true. It does nothing while a job of the load is active, so that
// a job that fails because of another job does not lose all its attempts meanwhile.
func (r *run) hurry(ctx context.Context) error {
	var jobs []jobKey
	r.mu.Lock()
	active := false
	for _, j := range r.log.open {
		active = active || !j.late && (j.state.Place == life.Active || r.log.runsStale(j.jobKey))
	}
	for key, j := range r.log.open {
		if !active && j.mustHurry(r.Settle) {
			if jobs = append(jobs, key); j.waitsFor() == forSnooze {
				j.woken++
			}
		}
	}
	r.mu.Unlock()
	return r.makeDue(ctx, jobs)
}

func (r *run) makeDue(ctx context.Context, jobs []jobKey) error {
	for q, ids := range byQueue(jobs) {
		if err := r.reschedule(ctx, q, ids); err != nil {
			return fmt.Errorf("the Redis of the run: %w", err)
		}
	}
	return nil
}

func (r *run) reschedule(ctx context.Context, q *queueLog, ids []string) error {
	client, err := queue.New(r.rdb, queue.Options{Prefix: q.prefix})
	if err != nil {
		return err
	}
	defer client.Close()
	for _, id := range ids {
		_, err := client.Reschedule(ctx, q.name, id, 0, time.Time{})
		// these two errors mean that the job has started or ended meanwhile
		if err != nil && !errors.Is(err, queue.ErrWrongState) && !errors.Is(err, queue.ErrNoJob) {
			return err
		}
	}
	return nil
}
