package jobrun

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/lossy"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file contains the calls with which a handler resumes a job where an earlier attempt stopped: Save, Load and
// WaitFor. jobdata/savedvalues.go describes how the values are stored, and yield.go describes when a save ends the
// attempt early.
//
// For example, an export saves the number of the last row under the name "cursor" after each page. Its node
// crashes after row 5,000. The next attempt loads "cursor" and continues at row 5,001. A job can also wait for
// a signal, such as "approved". The handler then returns, and starts again when the signal has come.
//
// A value is "new" if it differs from the last value that the job saved under the same name. An attempt that
// has saved a new value has "advanced". Only a new value counts as progress.

// resuming is what one attempt knows about the job's saved values, its calls of Once and its waits. It is
// embedded in output, whose mutex guards it: use Info.change.
type resuming struct {
	used         bool            // the hash "saved" may contain an entry for the job
	advanced     bool            // the attempt has saved a new value
	advancedLate bool            // its last new value was saved after half of the timeout: see hasMissedMove
	hasExtraTime bool            // the timeout was started again: see giveExtraTime
	renews       bool            // each new value starts the timeout again: see RenewAtSave
	renewedAt    time.Time       // only for the job of a pull worker: see RenewedAt
	number       int64           // counts the attempt's saves, so that Redis can ignore a late or repeated save
	seen         jobdata.Saved   // what Redis returned at the last read
	sizes        map[string]int  // the sizes of the values that the attempt has saved: see checkRoom
	hasRead      bool            // the field seen is set
	written      map[string]bool // the names that the attempt has tried to save
	answeredAt   time.Time       // when Redis last confirmed that the attempt still owns the job

	once            map[string]bool          // the names that calls of Once have used in this attempt
	openOnces       map[string]time.Duration // the running calls of Once, with the attempt's age at their start
	oncesEnded      chan struct{}            // closed when openOnces is empty again
	hasWaited       bool                     // a Once has waited for other calls since the last new value
	hasUnstored     bool                     // the result of a Once could not be stored: see onceunstored.go
	listingUnstored sync.Mutex               // held by listUnstored

	move       error                // set when the job must yield, so that no further Once starts
	hasSkipped bool                 // a Once has returned the error in the field move instead of calling its function
	wait       error                // the first error with which WaitFor has asked the handler to return
	besideWait map[string]endedOnce // the calls of Once that ended after the field wait was set: see hiddenFailure
	awaited    map[string]bool      // the names that the attempt has passed to WaitFor
	warnings   map[string]bool      // the texts that warn has logged
}

// warn writes a warning about the handler's code to the job's log and to the runner's log. Each text is logged
// only once in an attempt, so that a loop does not flood the logs.
func (c *Claim) warn(text string) {
	var isRepeat bool
	c.change(func(o *output) {
		isRepeat = o.warnings[text]
		jobdata.PutEntry(&o.warnings, text, true)
	})
	if isRepeat {
		return
	}
	if _, isTest := c.runner.(TestRunner); !isTest { // a test may compare the job's log
		c.Log("warning: " + text)
	}
	if c.runner != nil {
		c.runner.Warn(text)
	}
}

// saveCall is the timeout of one call to Redis. lastSaveCall is the timeout of the one call that is still made
// after the handler's context has ended.
const saveCall, lastSaveCall = 5 * time.Second, time.Second

// insist repeats the given call until Redis answers or ctx ends, so that a short outage of Redis does not fail a
// long job. After ctx has ended, insist makes one last call, so that a handler that is being stopped can still
// save.
//
// The returned error is meant to be returned by the handler, and decides what happens to the job:
//
//   - If the job was cancelled, or another attempt owns the job, the attempt ends without a failure.
//   - If the value is invalid or too large, the job is dead, because a retry would fail in the same way.
//   - If a key in Redis has the wrong type, the attempt fails.
//   - If the last call has failed too, the job is released to run again, and spends no attempt. A job with only
//     one attempt fails instead, because it must not run twice.
func (c *Claim) insist(ctx context.Context, call func(context.Context) (store.Ack, error)) error {
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		isLast := ctx.Err() != nil
		limited, cancel := context.WithTimeout(ctx, saveCall)
		if isLast {
			cancel()
			limited, cancel = context.WithTimeout(context.WithoutCancel(ctx), lastSaveCall)
		}
		ack, err := call(limited)
		cancel()
		switch {
		case ack == store.AckSettled:
			c.change(func(o *output) { o.answeredAt = time.Now() })
			return nil
		case ack == store.AckCancelled:
			return &handlerResult{verb: jobdata.OutcomeRelease, err: jobdata.ErrCancelled}
		case ack == store.AckStale:
			return &handlerResult{verb: jobdata.OutcomeRelease, err: jobdata.ErrSessionLost}
		case errors.Is(err, jobdata.ErrBadInput), errors.Is(err, jobdata.ErrTooLarge):
			return Discard(err)
		case errors.Is(err, jobdata.ErrWrongType), isLast && c.MaxAttempts == 1:
			return err
		case isLast:
			return &handlerResult{verb: jobdata.OutcomeRelease, err: fmt.Errorf("%w: %w", context.Cause(ctx), err)}
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// read fetches the job's values, signals and waits from Redis, and remembers them in seen. An Info without a
// claim belongs to no running attempt, and has no values.
func (i *Info) read(ctx context.Context) (s jobdata.Saved, err error) {
	c := i.claim
	if c == nil {
		return s, nil
	}
	if CallOf(c) != "" {
		return s, errSaveInCall
	}
	err = c.insist(ctx, func(ctx context.Context) (ack store.Ack, err error) {
		s, ack, err = c.store.LoadSaved(ctx, c.Queue, c.ID, c.token)
		return ack, err
	})
	if err == nil {
		c.change(func(o *output) {
			o.seen, o.hasRead = s, true
			o.used = o.used || len(s.Signals) > 0
		})
	}
	return s, err
}

// Load decodes the value that the job has saved under name into v, and reports whether there is such a value.
// If there is none, Load leaves v unchanged. While Redis is unreachable, Load keeps trying until ctx ends.
//
// If Load returns an error, return that error from the handler. If name belongs to a Once whose result could
// not be stored, the error fails the job for good, without further attempts.
func (i *Info) Load(ctx context.Context, name string, v any) (found bool, err error) {
	if err := jobdata.CheckName("name", name); err != nil {
		return false, Discard(fmt.Errorf("load: %w", err))
	}
	s, err := i.read(ctx)
	if _, waits := s.Waits[name]; waits || s.Signals[name] != nil {
		return false, Discard(fmt.Errorf("load %s: %w", name, jobdata.ErrNameOfBoth))
	}
	if err != nil || s.Values[name] == nil {
		return false, err
	}
	if v != nil && jobdata.IsUnstored(s, name) {
		return true, Discard(fmt.Errorf("once %s: %w", name, errUnstored))
	}
	return true, decodeValue("saved value", name, s.Values[name], v)
}

// decodeValue decodes a saved value or a signal into v, unless v is nil. Decoding typically fails after a
// deploy has changed the type, so the error tells the user how to get the job going again.
func decodeValue(what, name string, raw []byte, v any) error {
	if v == nil {
		return nil
	}
	if err := json.Unmarshal(raw, v); err != nil {
		return fmt.Errorf("the %s %s does not fit its type: %w; use a new name, or kelpie dead retry --from-start", what, name, err)
	}
	return nil
}

// Save stores v as JSON under name, so that a later attempt of the job can Load the value and resume from
// there. While Redis is unreachable, Save keeps trying until ctx ends.
//
// If Save returns an error, return that error from the handler, because Save also uses an error to end a long
// run early. If the node is draining or stopping, or if v is a changed value and half of the job's timeout has
// passed, Save stores the value and returns ErrMove. The handler then starts again on any worker, with a fresh
// timeout, and can Load the value. That does not count against the job's attempts.
//
// Save does not return ErrMove while the function of a Once runs, or if the job has only one attempt.
func (i *Info) Save(ctx context.Context, name string, v any) error {
	isNew, err := i.save(ctx, name, v)
	c := i.claim
	if err != nil || c == nil {
		return err
	}
	c.change(func(o *output) {
		if err = c.situation(o).afterSave(isNew); err != nil {
			o.move = err
		}
	})
	if err != nil {
		return err
	}
	return c.moveInTest(ctx, isNew)
}

// save stores a value like Save, but never makes the job yield. Once uses it, because a Once yields before its
// function and not after it. isNew reports whether the value differs from the last value of this name.
func (i *Info) save(ctx context.Context, name string, v any) (isNew bool, _ error) {
	value, err := jobdata.EncodeValue(v, jobdata.ErrValuesSize)
	if err != nil {
		return false, Discard(fmt.Errorf("save %s: %w", jobdata.Shorten(name, 120), err))
	}
	lossy.Check(lossy.Saved, name, v, value)
	c := i.claim
	if c == nil {
		return false, nil
	}
	if CallOf(c) != "" {
		return false, errSaveInCall
	}
	var number int64
	c.change(func(o *output) {
		o.number++
		o.used, number = true, o.number
		jobdata.PutEntry(&o.written, name, true)
	})
	err = c.insist(ctx, func(ctx context.Context) (ack store.Ack, err error) {
		isNew, ack, err = c.store.Save(ctx, c.Queue, c.ID, c.token, number, name, value)
		return ack, err
	})
	if isNew {
		c.change(func(o *output) {
			jobdata.PutEntry(&o.sizes, name, len(value))
			c.noteNewValue(o)
		})
	}
	return isNew, err
}

// WaitFor waits for a signal, which is a named value that another program sends to this job with Client.Signal.
// It decodes the signal into v, which may be nil. came is false if the timeout has passed without a signal. The
// timeout counts from the job's first wait for this name.
//
// WaitFor does not block until the signal comes. While there is no signal and the timeout has not passed, it
// returns an error. Return that error from the handler: the job then waits without occupying a worker, and the
// handler starts again from the beginning when the signal comes or the timeout passes. That does not count
// against the job's attempts.
func (i *Info) WaitFor(ctx context.Context, name string, timeout time.Duration, v any) (came bool, err error) {
	s, err := i.read(ctx)
	if err != nil {
		return false, err
	}
	signal := s.Signals[name]
	if signal == nil {
		err = Wait(name, timeout)
	}
	if i.claim != nil {
		i.claim.noteWait(ctx, name, err)
	}
	if signal == nil || string(signal) == "null" {
		return false, err
	}
	return true, decodeValue("signal", name, signal, v)
}

// noteWait records a call of WaitFor, and warns of three mistakes: a second wait for the same name, concurrent
// waits for different names, and a wait inside a Once. wait is the error that ends the attempt, or nil if the
// signal has come or timed out.
//
// If the attempt is going to end, noteWait first lets the running calls of Once finish: see awaitOnces.
func (c *Claim) noteWait(ctx context.Context, name string, wait error) {
	var isRepeat, isSecond bool
	c.change(func(o *output) {
		isRepeat, isSecond = o.awaited[name], wait != nil && o.wait != nil
		jobdata.PutEntry(&o.awaited, name, true)
		o.wait = cmp.Or(o.wait, wait)
	})
	if isRepeat {
		c.warn("the job waits twice for " + name + ", and gets the same answer: use a new name for each wait, or Save and Snooze in a loop")
	} else if isSecond {
		c.warn("the wait for " + name + " began beside another one, but a job waits for one name at a time")
	}
	if wait != nil && c.isInOnce(ctx) {
		c.warn("the wait for " + name + " is inside of a Once, whose function will run again: wait after the Once")
	} else if wait != nil {
		c.awaitOnces(ctx)
	}
}

// isWait reports whether err asks that the job wait for a signal.
func isWait(err error) bool {
	o, ok := errors.AsType[*handlerResult](err)
	return ok && o.signal != ""
}

// Wait returns the error that a handler returns to make its job wait for the signal with this name.
func Wait(name string, timeout time.Duration) error {
	if err := jobdata.CheckName("name", name); err != nil {
		return Discard(fmt.Errorf("wait: %w", err))
	}
	return &handlerResult{verb: jobdata.OutcomeSnooze, delay: max(timeout, 0), signal: name}
}

// waits turns a handler's request to wait for a signal into the result of the attempt: a snooze until the
// timeout of the wait, which the signal ends early. The job is dead instead if the last read shows that the
// name belongs to a saved value, or that the job has no room for another name.
func (c *Claim) waits(node string, wait *handlerResult) *Result {
	var s jobdata.Saved
	c.change(func(o *output) { s, o.used = o.seen, true })
	_, isWaiting := s.Waits[wait.signal]
	switch {
	case s.Values[wait.signal] != nil:
		return c.Settle(node, Discard(fmt.Errorf("wait for %s: %w", wait.signal, jobdata.ErrNameOfBoth)))
	case !isWaiting && s.Signals[wait.signal] == nil && jobdata.CountNames(s) >= jobdata.MaxNames:
		return c.Settle(node, Discard(fmt.Errorf("wait for %s: %w", wait.signal, jobdata.ErrTooManyNames)))
	}
	result := &Result{Verb: jobdata.OutcomeSnooze, Delay: min(wait.delay, jobdata.MaxDelay), claim: c, signal: wait.signal}
	// These counts exist to notice a job that comes back for ever without getting anywhere. A wait has a
	// deadline, so it resets them.
	t := c.history().WithoutInterruptionsInARow().WithoutDelays()
	if t.String() != c.tries.String() {
		result.tries = t.String()
	}
	return result
}

// HasSaved reports whether the job may have had values or signals when it was claimed.
func HasSaved(a Attempt) bool {
	c := a.info().claim
	return c != nil && c.header.Saved
}

// SavedOf returns the values and signals of a job. If HasSaved is false, it returns nothing without asking
// Redis, so that jobs that never save pay no extra call.
func SavedOf(ctx context.Context, a Attempt) (jobdata.Saved, error) {
	if !HasSaved(a) {
		return jobdata.Saved{}, nil
	}
	return a.info().read(ctx)
}

// HasAdvanced reports whether this attempt has saved a new value.
func HasAdvanced(c *Claim) (advanced bool) {
	if c.output.Load() != nil {
		c.change(func(o *output) { advanced = o.advanced })
	}
	return advanced
}

// history returns the record of the job's earlier attempts, including the reset that a new value of this
// attempt has caused in Redis. The result of the attempt is built on this record, and must not bring the old
// counts back.
func (c *Claim) history() jobdata.AttemptHistory {
	if HasAdvanced(c) {
		return c.tries.Advanced()
	}
	return c.tries
}

// Refresh reads from Redis what a pull worker has saved for its job, and updates the claim. A pull worker gets
// its jobs from a node over HTTP, and may send its saves to any other node. So the node that owns the claim
// must ask Redis whether the attempt has advanced, and whether its timeout has started again.
func Refresh(ctx context.Context, c *Claim) error {
	text, err := c.store.Redis.HGet(ctx, c.store.Keys.Of(c.Queue, "saved"), c.ID).Result()
	if err != nil && !store.IsNil(err) {
		return store.Wrap("load", c.Queue, c.ID, err)
	}
	s := jobdata.ParseSaved(text)
	lastSave := jobdata.LastSaveOf(s)
	advanced := lastSave.AdvancedFence == c.Fence
	if !advanced && !c.header.Saved { // an entry may be left over from an earlier job with the same id
		return nil
	}
	isLate := advanced && lastSave.At.Sub(time.UnixMilli(StartOf(c))) >= c.Timeout/2
	c.change(func(o *output) {
		if isLate && c.MaxAttempts != 1 {
			// Redis stores only the time of the last save. If that save repeated a value, an earlier save may
			// still have been new, which shows as a change since the last read.
			hasNewValue := lastSave.IsNew || !reflect.DeepEqual(s.Values, o.seen.Values)
			if hasNewValue {
				o.renewedAt = lastSave.At
			}
		}
		o.seen = s
		o.advanced, o.advancedLate = advanced, isLate && lastSave.IsNew
	})
	return nil
}

// RenewedAt returns when the timeout of a pull worker's job last started again, by Redis's clock and as of
// the last Refresh. It is zero unless the worker has saved a new value after half of the timeout.
func RenewedAt(c *Claim) (at time.Time) {
	if c.output.Load() != nil {
		c.change(func(o *output) { at = o.renewedAt })
	}
	return at
}

// NeedsRefresh reports whether the job has earlier crashes, or interruptions in a row. Saving a new value
// resets these counts, so they may be out of date until Refresh is called.
func NeedsRefresh(c *Claim) bool { return c.tries.Stalls > 0 || c.tries.InterruptionsInARow() > 0 }
