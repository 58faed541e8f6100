package flows

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
)

// dispatcher starts a pass whenever there is room for one, so no flow waits for the pass of another.
// A flow has one pass at a time. Only the goroutine of Run or Settle uses it.
type dispatcher struct {
	*Runner
	room    int
	results chan passResult
	busy    map[string]bool // the flows with a pass; true if one was also found due meanwhile

	due      []string  // flows that wait for a pass; none of them is busy
	dueFirst bool      // flows that are due and flows with hints take turns
	readAt   time.Time // when the key due must be read again
	troubled bool      // a pass has failed since the last read

	failed   map[string]bool // due flows whose passes have failed; they wait for the others
	failedAt time.Time       // of the first of them
}

type passResult struct {
	Outcome
	uid    string
	began  time.Time
	wasDue bool
	err    error
}

func newDispatcher(r *Runner) *dispatcher {
	room := cap(r.senders)
	return &dispatcher{Runner: r, room: room, results: make(chan passResult, room), busy: map[string]bool{}, failed: map[string]bool{}}
}

// run makes passes until ctx ends.
func (d *dispatcher) run(ctx context.Context) {
	for ctx.Err() == nil {
		if d.isIdle() && !time.Now().Before(d.readAt) {
			if _, err := d.readDue(ctx); err != nil {
				d.report(err)
				sleep(ctx, retryEvery/4, nil)
				continue
			}
		}
		d.startPasses(ctx)
		var mustRead <-chan time.Time
		if d.isIdle() {
			mustRead = time.After(time.Until(d.readAt))
		}
		select {
		case <-ctx.Done():
		case <-mustRead:
		case <-d.wake:
		case <-d.poked:
			d.readBy(time.Now())
		case result := <-d.results:
			d.finish(result)
		}
	}
}

// isIdle reports that there is room for a pass, and that no flow is known to be due.
func (d *dispatcher) isIdle() bool { return len(d.busy) < d.room && len(d.due) == 0 }

func (d *dispatcher) readBy(t time.Time) {
	if t.Before(d.readAt) {
		d.readAt = t
	}
}

// readDue finds the next due flows, and reports whether it has seen a flow at all. The reply is only a
// hint, since a pass reads the time again. But after a failed pass it must be confirmed: further passes
// would fail too while Redis confirms nothing, and lose their hints.
func (d *dispatcher) readDue(ctx context.Context) (found bool, err error) {
	if !d.troubled {
		ctx = sentinel.Unconfirmed(ctx)
	}
	// The failed flows are at the head, among at most so many others as have had a pass beside them.
	first, last := max(len(d.failed)-d.room, 0), len(d.failed)+2*d.room
	pipe := d.store.Redis.Pipeline()
	page, now := pipe.ZRangeWithScores(ctx, d.store.Keys.Flow("", "due"), int64(first), int64(last)), pipe.Time(ctx)
	if _, err := pipe.Exec(ctx); err != nil {
		return false, store.WrapError("look for due flows", err)
	}
	d.troubled = false
	d.due = nil
	d.readAt = time.Now().Add(retryEvery)
	for i, z := range page.Val() {
		uid := z.Member.(string)
		if wait := time.UnixMilli(int64(z.Score)).Sub(now.Val()); wait > 0 {
			d.readBy(time.Now().Add(min(wait, retryEvery)))
			break
		}
		if _, isBusy := d.busy[uid]; isBusy {
			d.busy[uid] = true
		} else if !d.failed[uid] {
			d.due = append(d.due, uid)
		}
		if first+i == last && len(d.due) > 0 { // the next page may have more
			d.readBy(time.Now())
		}
	}
	d.planRetry()
	return len(page.Val()) > 0, nil
}

// planRetry lets the failed flows have passes again when they have waited long enough.
func (d *dispatcher) planRetry() {
	if len(d.failed) == 0 {
		return
	}
	at := d.failedAt.Add(retryEvery)
	if len(d.due) > 0 {
		at = d.failedAt.Add(retryAtLeast)
	}
	d.readBy(at)
	if !time.Now().Before(at) {
		clear(d.failed)
	}
}

// startPasses fills the room.
func (d *dispatcher) startPasses(ctx context.Context) {
	for len(d.busy) < d.room {
		uid, hinted := d.ends.next(d.busy)
		if len(d.due) > 0 && (d.dueFirst || !hinted) {
			uid = d.due[0]
		} else if !hinted {
			return
		}
		result, hints := passResult{uid: uid, began: time.Now()}, d.ends.take(uid)
		if at := slices.Index(d.due, uid); at >= 0 {
			result.wasDue = true
			d.due = slices.Delete(d.due, at, at+1)
		}
		d.dueFirst = !d.dueFirst
		d.busy[uid] = false
		d.tasks.Go(func() {
			result.Outcome, result.err = d.Pass(ctx, uid, hints)
			d.results <- result
		})
	}
}

// finish plans the next pass of a flow.
func (d *dispatcher) finish(r passResult) {
	if d.busy[r.uid] { // a user may have made it due after the save
		d.readBy(time.Now())
	}
	delete(d.busy, r.uid)
	if r.err != nil {
		d.fail(r)
		return
	}
	delete(d.failed, r.uid)
	if r.Pause > 0 {
		d.readBy(r.began.Add(r.Pause))
	}
	switch {
	case r.Again:
		d.ends.hurry(r.uid, r.Hints)
	case len(r.Hints) > 0:
		d.ends.add(r.uid, r.Hints...)
	case r.Large && d.isRunning(): // Settle must not wait
		d.ends.collect(r.uid)
	}
}

func (d *dispatcher) fail(r passResult) {
	d.report(r.err)
	d.ends.postpone(r.uid, r.Hints)
	d.troubled = true
	d.due = nil
	d.readBy(time.Now())
	if !r.wasDue {
		return
	}
	if len(d.failed) == 0 {
		d.failedAt = time.Now()
	}
	d.failed[r.uid] = true
}

// finishAll waits for all passes, and returns the first error.
func (d *dispatcher) finishAll() (err error) {
	for len(d.busy) > 0 {
		result := <-d.results
		d.finish(result)
		err = cmp.Or(err, result.err)
	}
	return err
}
