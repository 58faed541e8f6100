package store

import (
	"context"
	"errors"
	"strings"
	"time"
)

// This file decides when a long job moves. A job that moves ends its attempt between two steps, without a
// failure, and goes on from its saved values in a new attempt. It stays in its queue; for moving jobs to
// another queue, see transfer.go. The clients have the same rule. clients/conformance/moves.json has the
// cases.

// ErrMove ends an attempt between two steps, so that the job goes on in a new one.
var ErrMove error = &handlerResult{verb: OutcomeRelease, err: errors.New("the job moves, and goes on from its saved values")}

// errMoveAtStop is ErrMove because of a drain or a stop.
var errMoveAtStop = &handlerResult{verb: OutcomeRelease, err: ErrMove, stopped: true}

// Runner is the node or the test that runs an attempt. Its context is that of the attempt.
type Runner interface {
	context.Context
	Timing() Timing
	Renew()           // starts the timeout again
	Warn(text string) // in the runner's own log
}

// TestRunner is implemented by a Runner in a user's test. With such a runner, Once fails if its result
// cannot be stored.
type TestRunner interface {
	MovesAtSave() bool // whether the job moves after each newly saved value, including the result of a Once
}

// SetRunner sets the runner of a claim. Call it before the handler starts. Without a runner the job never
// moves.
func SetRunner(c *Claim, r Runner) { c.runner = r }

// RenewAtSave makes each newly saved value start the timeout again, so the job does not move at half of its
// timeout. It is for handlers that are external programs. A Go handler must still move, because contexts and
// streams copy its deadline.
func RenewAtSave(a Attempt) { a.info().change(func(o *output) { o.renews = true }) }

// Timing says how much time an attempt has.
type Timing struct {
	Age       time.Duration
	Left      time.Duration // until its timeout
	IsLeaving bool          // the node drains or stops
	Grace     time.Duration // how long a handler may go on after the node begins to stop
	GraceLeft time.Duration // until the stop ends the handler; equal to Grace before a stop
}

// situation is all that decides about a move.
type situation struct {
	Timing
	timeout      time.Duration
	mayMove      bool // another attempt could go on
	hasAdvanced  bool
	hasExtraTime bool
	isOnceOpen   bool
}

func (c *Claim) situation(o *output) situation {
	if c.runner == nil {
		return situation{}
	}
	return situation{
		Timing: c.runner.Timing(), timeout: c.Timeout, mayMove: c.MaxAttempts != 1 && !o.hasUnstored,
		hasAdvanced: o.advanced, hasExtraTime: o.hasExtraTime, isOnceOpen: len(o.openOnces) > 0,
	}
}

// isPastHalfTime stays true in extra time, so the job moves at its next chance.
func (s situation) isPastHalfTime() bool { return s.hasExtraTime || s.Left <= s.timeout/2 }

// longestStep is how long the function of a Once may take: half of the timeout, and at a stop half of the grace.
func (s situation) longestStep() time.Duration {
	if s.IsLeaving && s.GraceLeft < s.Grace {
		return min(s.timeout, s.Grace) / 2
	}
	return s.timeout / 2
}

// afterSave returns the move that follows a save, or nil.
func (s situation) afterSave(isNew bool) error {
	if s.isOnceOpen {
		return nil
	}
	return s.moveIf(s.IsLeaving || isNew && s.isPastHalfTime())
}

// beforeOnce returns the move that comes in place of the function of a Once, or nil. At a stop the
// age of the attempt is the guess for the time that it still needs, so a short job finishes.
func (s situation) beforeOnce(isNested bool) error {
	if isNested || !s.hasAdvanced {
		return nil
	}
	return s.moveIf(s.isPastHalfTime() || s.IsLeaving && s.Age > s.GraceLeft)
}

func (s situation) moveIf(isTimeShort bool) error {
	switch {
	case !isTimeShort || !s.mayMove:
		return nil
	case s.IsLeaving:
		return errMoveAtStop
	}
	return ErrMove
}

// noteNewValue is called when Redis has stored a new value.
func (c *Claim) noteNewValue(o *output) {
	if o.renews && c.situation(o).mayMove {
		c.runner.Renew()
	}
	s := c.situation(o)
	o.advanced, o.advancedLate = true, s.mayMove && s.isPastHalfTime()
	o.hasWaited = false
	if s.isPastHalfTime() {
		c.giveExtraTime(o)
	}
}

// giveExtraTime starts the timeout again, since the job may be unable to move before its next step.
// That step then has the time that it would have after a move.
func (c *Claim) giveExtraTime(o *output) {
	if c.runner != nil && c.MaxAttempts != 1 {
		o.hasExtraTime = true
		c.runner.Renew()
	}
}

// isInExtraTime reports that the first deadline has passed. A stream that has copied it fails then.
func (c *Claim) isInExtraTime() (is bool) {
	if c.output.Load() != nil {
		c.change(func(o *output) { is = o.hasExtraTime && c.runner.Timing().Age >= c.Timeout })
	}
	return is
}

// hasMissedMove reports whether the attempt has saved a new value after half time. If it then times
// out or fails after its first deadline, a Once has kept it from moving. So that is a move, and no failure.
func (c *Claim) hasMissedMove() (missed bool) {
	if c.output.Load() != nil && c.MaxAttempts != 1 {
		c.change(func(o *output) { missed = o.advancedLate })
	}
	return missed
}

// moveInTest returns ErrMove if a test has asked for a move after each new value.
func (c *Claim) moveInTest(ctx context.Context, isNew bool) error {
	if test, ok := c.runner.(TestRunner); !ok || !isNew || !test.MovesAtSave() || c.MaxAttempts == 1 {
		return nil
	}
	c.change(func(o *output) { o.move = ErrMove })
	c.awaitOnces(ctx)
	return ErrMove
}

// afterHandler returns the error that counts in place of a handler's own. If a Once has not called
// its function because of a move, the job must neither complete nor wait.
func (c *Claim) afterHandler(err error) error {
	var move, failure error
	var hasSkipped bool
	c.change(func(o *output) { move, hasSkipped, failure = o.move, o.hasSkipped, o.hiddenFailure() })
	if failure != nil && isWait(err) {
		return failure
	}
	if move == nil || errors.Is(err, ErrMove) {
		return err
	}
	if err == nil {
		c.warn("the handler went on after its job had moved: return each error of Save and Once")
	}
	if hasSkipped && (err == nil || isWait(err)) || err != nil && strings.Contains(text(err), ErrMove.Error()) { // wrapped with %v
		return move
	}
	return err
}
