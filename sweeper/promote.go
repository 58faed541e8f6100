package sweeper

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/precisetimer"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

// A retry or a job with a due time stays delayed until the sweeper promotes it to waiting. That should happen on
// time, but without polling Redis. So each promotion returns when the queue's next job is due, and the sweeper
// sleeps until then.
//
// For example, the next job of a queue is due in 4 s, so the sweeper plans its next call for that time. If a
// producer meanwhile adds a job that is due in 1 s, Redis sends a poke, a message that wakes the sweeper. The
// sweeper then checks the queue, which means that it asks for the next due time again. schedule.go keeps these
// plans and receives the pokes.

const (
	// checkEvery is how often each queue is checked in any case. It limits how late a job can be after a lost poke,
	// or if the local clock runs at another speed than Redis's clock.
	checkEvery = 10 * time.Second
	// checkAhead is how much earlier than planned a queue is checked, if another queue needs a check anyway. That
	// saves calls when there are many queues.
	checkAhead = time.Second
	// handoverTime is how long the previous sweeper can still receive pokes after this sweeper was elected. Until
	// then each queue is checked every handoverCheckEvery.
	handoverTime, handoverCheckEvery = 1200 * time.Millisecond, 200 * time.Millisecond
	// dueMargin is how long after the due time a job is promoted. Round trips
	// to Redis vary by about so much, and an early call would find nothing.
	dueMargin = 100 * time.Microsecond
	// maxSleep is the longest sleep of a loop, so that Alive sees its progress.
	maxSleep = time.Second
)

// checkBatch is how many queues are checked in one round trip. It keeps Redis
// busy for less than a millisecond.
const checkBatch = 200

// promote moves due jobs to waiting until ctx ends. It promotes one bounded batch of each due queue in turn, and
// sleeps until the next due time when nothing is due. Queues whose next due time is unknown, as all are at the
// start of a term, are checked 200 at a time. Running the script in each of them would keep Redis busy for seconds.
func (t *term) promote(ctx context.Context) {
	for t.isCurrent(ctx, promoting) {
		due, checks, next := t.schedule.take(time.Now(), maxSleep)
		if len(due)+len(checks) == 0 {
			next.sleep(ctx, t.schedule.wake)
			continue
		}
		t.promoteAll(ctx, due)
		for batch := range slices.Chunk(checks, checkBatch) {
			if !t.isCurrent(ctx, promoting) {
				return
			}
			t.promoteAll(ctx, t.findDue(ctx, batch))
		}
	}
}

func (t *term) promoteAll(ctx context.Context, due []string) {
	for _, q := range due {
		if !t.isCurrent(ctx, promoting) {
			return
		}
		t.promoteBatch(ctx, q)
	}
}

// findDue returns each given queue that has a due job, and plans the next step for the others.
func (t *term) findDue(ctx context.Context, queues []string) (due []string) {
	sent := time.Now()
	for _, d := range t.s.store.NextDue(ctx, queues) {
		t.markSwept(d.Err)
		t.s.recordIn(ctx, "look for due jobs", d.Queue, d.Err)
		switch {
		case d.Err != nil:
			t.schedule.failed(d.Queue, time.Now(), false)
		case d.In == 0:
			due = append(due, d.Queue)
		default:
			t.plan(d.Queue, d.In, 0, sent)
		}
	}
	return due
}

func (t *term) promoteBatch(ctx context.Context, q string) {
	var p sweepstore.Promoted
	var sent time.Time
	err := t.callWithEpoch(ctx, "promote", q, func(epoch int64) (err error) {
		sent = time.Now()
		p, err = t.s.store.Promote(ctx, q, epoch)
		return err
	})
	t.markSwept(err)
	if err != nil {
		t.schedule.failed(q, time.Now(), true)
		return
	}
	t.s.count.promoted.Add(int64(p.Moved))
	t.plan(q, p.Next, p.Moved, sent)
}

// markSwept records a successful promotion, for Stats.LastSweep. A key of the
// wrong type counts as a success: another sweeper could not repair it either.
func (t *term) markSwept(err error) {
	if err == nil || errors.Is(err, queue.ErrWrongType) {
		t.s.count.swept.Store(new(time.Now()))
	}
}

// plan plans the next step in a queue. The argument "next" is the time until the queue's next job is due. That time
// counts from when the last call was sent, and not from its reply. The next call takes as long to reach Redis as
// the last one did, so it arrives just when the job is due. If it arrives too early, it moves nothing and returns
// the remaining time.
func (t *term) plan(q string, next time.Duration, moved int, sent time.Time) {
	wait, due := nextCheck(next, moved, sent.Sub(t.began))
	t.schedule.plan(q, sent.Add(wait), due)
}

// nextCheck returns how long after a call the queue should be handled again, and whether a job is due then. "moved"
// is the number of jobs that the call has promoted, and "next" is the time until the next job is due, or negative
// if there is none. "age" is the time since this sweeper was elected.
func nextCheck(next time.Duration, moved int, age time.Duration) (wait time.Duration, due bool) {
	wait = checkEvery
	if age < handoverTime {
		wait = handoverCheckEvery
	}
	switch due = next >= 0 && next <= wait; {
	case !due:
	case next > 0:
		wait = next + dueMargin
	case moved > 0:
		wait = 0
	default:
		wait = time.Millisecond // a strange reply must not cause a busy loop
	}
	return wait, due
}

// nextWake is how long promote can sleep.
type nextWake struct {
	wait time.Duration
	due  bool // a job is due then
}

// sleep waits for n.wait, for an item of wake, or for the end of ctx. If a job
// is due at the end, the wait is exact to about 0.1 ms; its last millisecond
// cannot be interrupted.
func (n nextWake) sleep(ctx context.Context, wake <-chan struct{}) {
	if !n.due {
		pause(ctx, n.wait, wake)
		return
	}
	until := time.Now().Add(n.wait)
	if n.wait > precisetimer.TimerError && !pause(ctx, n.wait-precisetimer.TimerError, wake) {
		return
	}
	precisetimer.Sleep(time.Until(until))
	if left := time.Until(until); left > 0 { // a signal interrupted it
		pause(ctx, left, wake)
	}
}
