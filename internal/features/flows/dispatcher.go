package flows

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file decides which flow gets the next pass (one unit of the sweeper's work on one flow: see pass.go). A
// flow needs a pass for one of two reasons. It is "due" when its time in the sorted set "due" has come. Or it
// has "hints": ids of its jobs that may have ended, which the endReader collects (ends.go).
//
// Example: 900 flows are due, and there is room for 256 passes at once. The dispatcher starts 256 passes, and starts
// another as soon as any of them ends. If one pass takes 3 s because a queue does not answer, the other flows
// share the remaining 255 slots meanwhile. If the passes of a flow always fail, that flow is set aside for a
// while, so that it does not keep the flows behind it from their turn.

// If 16 different flows (the constant crowd) have had a pass within 50 ms (crowdWindow), the dispatcher starts
// passes in waves, with a pause before a wave that is not full. Passes that start together share their calls
// (share.go), so a step then begins a little later, but causes far less work for Redis. The pause grows with the
// number of flows, because Redis's load matters more then: it is 10 ms for up to 40 flows, 25 ms for 100 flows, and
// 40 ms for 160 flows or more.
const (
	crowd             = 16
	crowdWindow       = 50 * time.Millisecond
	wavePausePerFlow  = 250 * time.Microsecond
	shortestWavePause = 10 * time.Millisecond
	longestWavePause  = 40 * time.Millisecond
)

// dueHorizon is how far beyond the time of the previous read the dispatcher looks for due flows.
const dueHorizon = 10 * time.Second

// dispatcher starts a pass whenever there is room for one, so that a slow flow does not delay the others. It
// never runs two passes of the same flow at once. Only the goroutine of Run or Settle uses a dispatcher, so its
// fields need no lock.
type dispatcher struct {
	*Runner
	room    int // how many passes may run at once
	results chan passResult
	busy    map[string]bool // the uids of the flows with a running pass; true if readDue has seen the flow as due since

	due      []string  // the uids of the due flows that wait for a pass; none of them is in busy
	dueFirst bool      // flips with each pass, so that due flows and flows with hints take turns
	readAt   time.Time // when the key "due" must be read again
	troubled bool      // a pass has failed since the key "due" was last read

	failed   map[string]bool // the due flows whose passes have failed; readDue skips them until planRetry clears this
	failedAt time.Time       // when the first of these flows failed

	dueSeenAt time.Time // Redis's time at the last read of the key "due"

	recent       map[string]bool // the flows that have had a pass since windowBegan
	windowBegan  time.Time
	crowdedUntil time.Time // until then, passes start in waves
}

// passResult is what the goroutine of a pass sends back to the dispatcher.
type passResult struct {
	Outcome
	uid    string
	began  time.Time
	wasDue bool
	err    error
}

func newDispatcher(r *Runner) *dispatcher {
	room := cap(r.senders)
	return &dispatcher{Runner: r, room: room, results: make(chan passResult, room), busy: map[string]bool{}, failed: map[string]bool{}, recent: map[string]bool{}}
}

// run starts passes until ctx ends. It reads the key "due" only when it has room for a pass and has used up the
// due flows from the last read. In between, it waits for the end of a pass, a new hint, a poke (a client has
// made a flow due), or the time of the next read.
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
		if time.Now().Before(d.crowdedUntil) {
			d.awaitWave(ctx)
		} else {
			d.awaitEvent(ctx)
		}
		for len(d.results) > 0 {
			d.finish(<-d.results)
		}
		if len(d.poked) > 0 {
			<-d.poked
			d.readBy(time.Now())
		}
	}
}

// awaitEvent waits until there may be something to do.
func (d *dispatcher) awaitEvent(ctx context.Context) {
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

// awaitWave pauses, so that the next passes start together. If the last wave has left flows without a
// pass, it waits only until the passes of that wave have ended.
func (d *dispatcher) awaitWave(ctx context.Context) {
	hasBacklog := !d.isIdle()
	pause := time.After(min(max(time.Duration(len(d.recent))*wavePausePerFlow, shortestWavePause), longestWavePause))
	for !hasBacklog || len(d.busy) > 0 {
		select {
		case <-ctx.Done():
			return
		case <-pause:
			return
		case result := <-d.results:
			d.finish(result)
		}
	}
}

// noteActive counts a flow that gets a pass, for awaitWave.
func (d *dispatcher) noteActive(uid string, now time.Time) {
	if now.Sub(d.windowBegan) > crowdWindow {
		d.windowBegan = now
		clear(d.recent)
	}
	d.recent[uid] = true
	if len(d.recent) >= crowd {
		d.crowdedUntil = now.Add(crowdWindow)
	}
}

// isIdle reports whether there is room for a pass while no flow is known to be due.
func (d *dispatcher) isIdle() bool { return len(d.busy) < d.room && len(d.due) == 0 }

// readBy plans the next read of the key "due" for the time t, unless an earlier read is planned already.
func (d *dispatcher) readBy(t time.Time) {
	if t.Before(d.readAt) {
		d.readAt = t
	}
}

// readDue reads a page of the key "due", fills d.due with the flows whose time has come, and plans the next read.
// The result "found" says whether the key contains any flow, due or not.
//
// With Sentinels, the reply normally needs no confirmation, because each pass checks again whether its flow is
// due. After a failed pass, readDue does ask for confirmation. While Redis can confirm nothing, this read then
// fails, and run starts no further passes, which would fail too and lose their hints.
func (d *dispatcher) readDue(ctx context.Context) (found bool, err error) {
	if !d.troubled {
		ctx = sentinel.Unconfirmed(ctx)
	}
	// A failed pass saves nothing, so the flows in d.failed keep their old times and stay at the start of the key.
	// They are mixed with at most d.room other flows, whose passes ran beside them. Skip the rest of that range.
	first, last := max(len(d.failed)-d.room, 0), len(d.failed)+2*d.room
	// Redis is slow at printing scores, so leave out the flows that are not due before the next read anyway.
	var page *redis.ZSliceCmd
	var size *redis.IntCmd
	var now *redis.TimeCmd
	key, horizon := d.store.Keys.Flow("", "due"), d.dueSeenAt.Add(dueHorizon)
	for _, until := range []string{strconv.FormatInt(horizon.UnixMilli(), 10), "+inf"} {
		pipe := d.store.Pipeline()
		page = pipe.ZRangeByScoreWithScores(ctx, key, &redis.ZRangeBy{Min: "-inf", Max: until, Offset: int64(first), Count: int64(last - first + 1)})
		size, now = pipe.ZCard(ctx, key), pipe.Time(ctx)
		if _, err := pipe.Exec(ctx); err != nil {
			return false, store.WrapError("look for due flows", err)
		}
		// The horizon is too near at the first read, and after a long pause or a jump of the clock.
		if size.Val() == 0 || now.Val().Add(retryEvery).Before(horizon) {
			break
		}
	}
	d.dueSeenAt = now.Val()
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
	return size.Val() > 0, nil
}

// planRetry lets the flows whose passes have failed get passes again. They wait 1 s if no other flow is due, and
// 10 s otherwise. They are at the start of the key "due", so an earlier retry would take turns from healthy
// flows.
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

// startPasses starts passes, each in its own goroutine, until there is no more room or no flow needs a pass. If
// there are both due flows and flows with hints, it alternates between the two kinds, so that neither starves.
func (d *dispatcher) startPasses(ctx context.Context) {
	d.calls.count(+1) // keeps the first passes from sending their calls before the others have started
	defer d.calls.count(-1)
	for len(d.busy) < d.room {
		uid, hinted := d.ends.next(d.busy)
		isTurnOfDue := d.dueFirst || !hinted
		if len(d.due) > 0 && isTurnOfDue {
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
		d.noteActive(uid, result.began)
		d.calls.count(+1)
		d.tasks.Go(func() {
			result.Outcome, result.err = d.countedPass(ctx, uid, hints)
			d.results <- result
		})
	}
}

// finish handles the result of a pass: it frees the slot, and plans the flow's next pass. The flow gets another
// turn if the pass has asked for one or has left hints. A flow with many unfinished jobs first collects hints
// for a moment, so that one pass can record many ends.
func (d *dispatcher) finish(r passResult) {
	// readDue has skipped the flow because this pass was running. A user may have made the flow due after the
	// pass saved it, so read the key again.
	if d.busy[r.uid] {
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

// fail handles a pass that has returned an error. It keeps the pass's hints for later, and discards the list of
// due flows, so that the next due pass waits for a confirmed read (see readDue). If the flow was due, fail sets
// it aside in d.failed, because the flow is still due and would otherwise be picked again at once.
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

// finishAll waits for all running passes, handles their results, and returns the first error.
func (d *dispatcher) finishAll() (err error) {
	for len(d.busy) > 0 {
		result := <-d.results
		d.finish(result)
		err = cmp.Or(err, result.err)
	}
	return err
}
