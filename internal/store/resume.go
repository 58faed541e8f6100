package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// This file has what a handler calls to go on where it was. saved.go has the data.

// ErrMove ends an attempt after a save, so that the job goes on in a new one.
var ErrMove error = &handlerResult{verb: OutcomeRelease, err: errors.New("the job moves, and goes on from its saved values")}

// errMoveAtStop is ErrMove because of a drain or a stop.
var errMoveAtStop = &handlerResult{verb: OutcomeRelease, err: ErrMove, stopped: true}

// Mover tells Save whether a running job must move.
type Mover interface {
	Leaves() bool   // the node drains or stops
	HalfOver() bool // half of the attempt's time has passed
}

// SetMover must be called before the handler starts. Without it the job never moves.
func SetMover(c *Claim, m Mover) { c.mover = m }

// resuming is what an attempt knows of its values. It is a part of output.
type resuming struct {
	used     bool  // Redis may have an entry of the job
	advanced bool  // the attempt has saved a new value
	number   int64 // of the last save
	seen     Saved // at the last read
	once     map[string]bool
}

// saveCall is how long one call to Redis may take. After the end of its context a handler gets lastSaveCall.
const saveCall, lastSaveCall = 5 * time.Second, time.Second

// insist repeats a call until Redis answers or ctx ends, and returns an error for a handler.
func (c *Claim) insist(ctx context.Context, call func(context.Context) (Ack, error)) error {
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
		case ack == AckSettled:
			return nil
		case ack == AckCancelled:
			return &handlerResult{verb: OutcomeRelease, err: ErrCancelled}
		case ack == AckStale:
			return &handlerResult{verb: OutcomeRelease, err: ErrSessionLost}
		case errors.Is(err, ErrBadInput), errors.Is(err, ErrTooLarge):
			return Discard(err)
		case errors.Is(err, ErrWrongType), isLast && c.MaxAttempts == 1:
			return err
		case isLast:
			return &handlerResult{verb: OutcomeRelease, err: fmt.Errorf("%w: %w", context.Cause(ctx), err)}
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// read returns what Redis has of the job. An Info without a claim has nothing.
func (i *Info) read(ctx context.Context) (s Saved, err error) {
	c := i.claim
	if c == nil {
		return s, nil
	}
	err = c.insist(ctx, func(ctx context.Context) (ack Ack, err error) {
		s, ack, err = c.store.LoadSaved(ctx, c.Queue, c.ID, c.token)
		return ack, err
	})
	if err == nil {
		c.change(func(o *output) { o.seen, o.used = s, o.used || len(s.Signals) > 0 })
	}
	return s, err
}

// Load decodes the value that the job has saved under a name into v. If there is none, it leaves
// v as it is. While Redis is away it repeats until ctx ends. Return its error from the handler.
func (i *Info) Load(ctx context.Context, name string, v any) (found bool, err error) {
	if err := CheckName("name", name); err != nil {
		return false, Discard(fmt.Errorf("load: %w", err))
	}
	s, err := i.read(ctx)
	if _, waits := s.Waits[name]; waits || s.Signals[name] != nil {
		return false, Discard(fmt.Errorf("load %s: %w", name, errNameOfBoth))
	}
	if err != nil || s.Values[name] == nil {
		return false, err
	}
	return true, decodeValue("saved value", name, s.Values[name], v)
}

func decodeValue(what, name string, raw []byte, v any) error {
	if v == nil {
		return nil
	}
	if err := json.Unmarshal(raw, v); err != nil {
		return fmt.Errorf("the %s %s does not fit its type: %w; use a new name, or kelpie dead retry --from-start", what, name, err)
	}
	return nil
}

// Save stores v as JSON under a name, so that each later attempt of the job can Load it. While
// Redis is away it repeats until ctx ends.
//
// Return its error from the handler. If the node drains or stops, or half of the job's timeout has
// passed, Save stores the value and returns ErrMove. The job then runs again and can Load the
// value. That does not count against its attempts.
func (i *Info) Save(ctx context.Context, name string, v any) error {
	value, err := encodeValue(v, errValuesSize)
	if err != nil {
		return Discard(fmt.Errorf("save %s: %w", Shorten(name, 120), err))
	}
	c := i.claim
	if c == nil {
		return nil
	}
	var number int64
	c.change(func(o *output) { o.number++; o.used, number = true, o.number })
	var isNew bool
	err = c.insist(ctx, func(ctx context.Context) (ack Ack, err error) {
		isNew, ack, err = c.store.Save(ctx, c.Queue, c.ID, c.token, number, name, value)
		return ack, err
	})
	if isNew {
		c.change(func(o *output) { o.advanced = true })
	}
	switch {
	case err != nil || !c.mayMove():
		return err
	case c.mover.Leaves():
		return errMoveAtStop
	case isNew && c.mover.HalfOver():
		return ErrMove
	}
	return nil
}

// mayMove reports whether another attempt could start.
func (c *Claim) mayMove() bool {
	return c.mover != nil && c.MaxAttempts != 1 && (c.header.Expires == 0 || c.Now().Before(c.DueAt.Add(c.header.Expires)))
}

// WaitFor decodes the signal with this name into v, which may be nil. came is false if the timeout
// has passed without one. It counts from the job's first wait for this name.
//
// Until then WaitFor returns an error. Return it from the handler: the job then waits without a worker,
// and the handler starts again when the signal comes or the time is over. That spends no attempt.
func (i *Info) WaitFor(ctx context.Context, name string, timeout time.Duration, v any) (came bool, err error) {
	s, err := i.read(ctx)
	switch signal := s.Signals[name]; {
	case err != nil || string(signal) == "null":
		return false, err
	case signal == nil:
		return false, Wait(name, timeout)
	default:
		return true, decodeValue("signal", name, signal, v)
	}
}

// Wait is the error of a handler that opens a wait for a signal.
func Wait(name string, timeout time.Duration) error {
	if err := CheckName("name", name); err != nil {
		return Discard(fmt.Errorf("wait: %w", err))
	}
	return &handlerResult{verb: OutcomeSnooze, delay: max(timeout, 0), signal: name}
}

// waits returns the result that opens a wait, as far as the last read allows it.
func (c *Claim) waits(node string, wait *handlerResult) *Result {
	var s Saved
	c.change(func(o *output) { s, o.used = o.seen, true })
	_, isOpen := s.Waits[wait.signal]
	switch {
	case s.Values[wait.signal] != nil:
		return c.Settle(node, Discard(fmt.Errorf("wait for %s: %w", wait.signal, errNameOfBoth)))
	case !isOpen && s.Signals[wait.signal] == nil && len(s.Values)+len(s.Signals)+len(s.Waits) >= MaxNames:
		return c.Settle(node, Discard(fmt.Errorf("wait for %s: %w", wait.signal, errTooManyNames)))
	}
	result := &Result{Verb: OutcomeSnooze, Delay: min(wait.delay, MaxDelay), claim: c, signal: wait.signal}
	t := c.history().withoutRow()
	if t.NoHandler, t.Snoozes = 0, 0; t.String() != c.tries.String() { // a wait is no snooze that could go on for ever
		result.tries = t.String()
	}
	return result
}

// Once calls f unless the job has saved a value under this name, and saves its result. See queue.Once.
func Once[T any](ctx context.Context, job Attempt, name string, f func(context.Context) (T, error)) (v T, err error) {
	i, twice := job.info(), false
	i.change(func(o *output) { twice = o.once[name]; put(&o.once, name, true) })
	if twice {
		return v, Discard(fmt.Errorf("once %s: an attempt can use a name only once; in a loop, add the number of the item%w", name, BadInput))
	}
	found, err := i.Load(ctx, name, &v)
	if err == nil && !found {
		if v, err = f(ctx); err == nil {
			return v, i.Save(ctx, name, v)
		}
	}
	if err != nil { // the handler may try again
		i.change(func(o *output) { delete(o.once, name) })
	}
	return v, err
}

// HasSaved reports whether the job may have had values or signals when it was claimed.
func HasSaved(a Attempt) bool {
	c := a.info().claim
	return c != nil && c.header.Saved
}

// SavedOf returns the values and signals of a job. It asks Redis only if HasSaved.
func SavedOf(ctx context.Context, a Attempt) (Saved, error) {
	if !HasSaved(a) {
		return Saved{}, nil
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

// history returns the record of earlier attempts, as the saves of this one have left it.
func (c *Claim) history() AttemptHistory {
	if HasAdvanced(c) {
		return c.tries.advanced()
	}
	return c.tries
}

// forgivenErrors is the number of errors up to which a new value resets the count of crashes.
const forgivenErrors = 100

// advanced returns the history after a new value. lua/save.lua has the same rule.
func (t AttemptHistory) advanced() AttemptHistory {
	if t.Errors < forgivenErrors {
		t.Stalls = 0
	}
	return t.withoutRow()
}

// Refresh tells the claim of a pull worker what the worker has saved, at any node.
func Refresh(ctx context.Context, c *Claim) error {
	text, err := c.store.Redis.HGet(ctx, c.store.Keys.Of(c.Queue, "saved"), c.ID).Result()
	if err != nil && !IsNil(err) {
		return Wrap("load", c.Queue, c.ID, err)
	}
	s := ParseSaved(text)
	if advanced := s.advanced == c.Fence; advanced || c.header.Saved { // else the entry may be that of another job
		c.change(func(o *output) { o.seen, o.advanced = s, advanced })
	}
	return nil
}

// NeedsRefresh reports whether the history of a claim has anything that a new value resets.
func NeedsRefresh(c *Claim) bool { return c.tries.Stalls > 0 || c.tries.InterruptionsInARow() > 0 }
