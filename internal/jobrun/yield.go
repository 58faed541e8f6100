package jobrun

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// This file decides when a long job yields. A job yields when it ends its attempt early, after a Save or before a
// Once, and resumes from its saved values on any worker. That spends no attempt. Identifiers and messages call it a
// "move", but the job stays in its queue. internal/store/transfer.go moves jobs to another queue.
//
// A job yields so that it is not cut off in the middle of its work, by its timeout or by the stop of its node.
// For example, a job has a timeout of 10 minutes. After a save at minute 4 it goes on. When it saves a new
// value at minute 6, past half of its timeout, it yields, and resumes with 10 fresh minutes. If a Once is still
// running at minute 6, the job cannot yield yet. It gets 10 more minutes ("extra time"), and yields at its next
// chance.
//
// The Python and TypeScript clients follow the same rules for when to yield, with one exception. If the result
// of a Once could not be stored, a Go job never yields, while their jobs still yield if the next step could be
// cut off. clients/conformance/moves.json lists the shared cases.

// ErrMove is the error with which a job yields: the attempt ends without a failure, and the job resumes from
// its saved values.
var ErrMove error = &handlerResult{verb: jobdata.OutcomeRelease, err: errors.New("the job moves, and goes on from its saved values")}

// errMoveAtStop is the ErrMove of a job that yields because its node is draining or stopping.
var errMoveAtStop = &handlerResult{verb: jobdata.OutcomeRelease, err: ErrMove, stopped: true}

// Runner is the node or the test that runs an attempt. As a context, it is the context of the attempt.
type Runner interface {
	context.Context
	Timing() Timing
	Renew()           // starts the timeout again
	Warn(text string) // writes to the runner's own log
}

// TestRunner is implemented by a Runner in a user's test. With such a runner, Once fails if its result cannot
// be stored, so that the user notices the mistake.
type TestRunner interface {
	MovesAtSave() bool // whether the job yields after each new value, including the result of a Once
}

// SetRunner sets the runner of a claim. Call it before the handler starts. Without a runner the job never
// yields.
func SetRunner(c *Claim, r Runner) { c.runner = r }

// RenewAtSave makes each new value start the timeout again, so that the job does not yield at half of its
// timeout. It is for handlers that are external programs. A Go handler must yield instead, because derived
// contexts and streams copy its deadline, and would not see a later one.
func RenewAtSave(a Attempt) { a.info().change(func(o *output) { o.renews = true }) }

// Timing says how much time an attempt has.
type Timing struct {
	Age       time.Duration // since the attempt began
	Left      time.Duration // until the attempt's timeout
	IsLeaving bool          // the node drains or stops
	Grace     time.Duration // how long a handler may go on after the node begins to stop
	GraceLeft time.Duration // until the stop ends the handler; equal to Grace before a stop
}

// situation contains all facts that decide whether a job yields. Its methods do no I/O and read no clock.
type situation struct {
	Timing
	timeout      time.Duration
	mayMove      bool // the job could resume: it may run again, and all results of Once were stored
	hasAdvanced  bool // the attempt has saved a new value
	hasExtraTime bool // see giveExtraTime
	isOnceOpen   bool // a call of Once is running
}

// situation collects the current facts about the attempt. The caller must have locked o, which also contains the
// state of the attempt's calls of Save and Once. Without a runner it returns the zero value, in which the job
// never yields.
func (c *Claim) situation(o *output) situation {
	if c.runner == nil {
		return situation{}
	}
	return situation{
		Timing: c.runner.Timing(), timeout: c.Timeout, mayMove: c.MaxAttempts != 1 && !o.hasUnstored,
		hasAdvanced: o.advanced, hasExtraTime: o.hasExtraTime, isOnceOpen: len(o.openOnces) > 0,
	}
}

// isPastHalfTime reports whether half of the timeout has passed. It stays true in extra time, although the
// timeout has started again, so that the job yields at its next chance.
func (s situation) isPastHalfTime() bool { return s.hasExtraTime || s.Left <= s.timeout/2 }

// longestStep returns how long the function of a Once is expected to take at most: half of the timeout. After a
// stop has begun, it is half of the grace period if that is shorter.
func (s situation) longestStep() time.Duration {
	if s.IsLeaving && s.GraceLeft < s.Grace {
		return min(s.timeout, s.Grace) / 2
	}
	return s.timeout / 2
}

// afterSave returns the error with which the job yields after a save, or nil if the job goes on.
//
// On a node that is draining or stopping, any save makes the job yield. After half of the timeout only a new
// value does, because a job that makes no progress would otherwise never time out. The job does not yield while
// a Once is running, because that function could be interrupted and would then run again.
func (s situation) afterSave(isNew bool) error {
	if s.isOnceOpen {
		return nil
	}
	advancedLate := isNew && s.isPastHalfTime()
	return s.moveIf(s.IsLeaving || advancedLate)
}

// beforeOnce returns the error with which the job yields instead of calling the function of a Once, or nil.
//
// A nested Once never yields, because the outer function would have to run again. Neither does an attempt that
// has not saved a new value, because the job could then yield for ever without progress.
func (s situation) beforeOnce(isNested bool) error {
	if isNested || !s.hasAdvanced {
		return nil
	}
	// The time that the job has run so far is the estimate for the time that it still needs. With 20 s of grace
	// left, a job that has run for 2 s goes on and probably finishes, and a job that has run for 60 s yields.
	mayOutlastGrace := s.IsLeaving && s.Age > s.GraceLeft
	return s.moveIf(s.isPastHalfTime() || mayOutlastGrace)
}

// moveIf returns the error with which the job yields, if time is short and the job could resume. Otherwise it
// returns nil.
func (s situation) moveIf(isTimeShort bool) error {
	switch {
	case !isTimeShort || !s.mayMove:
		return nil
	case s.IsLeaving:
		return errMoveAtStop
	}
	return ErrMove
}

// noteNewValue records that Redis has stored a new value, and starts the timeout again where that is due: at
// each new value of an external program, and otherwise after half of the timeout. The caller must have locked
// o.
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

// giveExtraTime starts the timeout again, because a running Once may keep the job from yielding. The work that
// follows then has as much time as it would have had after a yield. A job with only one attempt never yields,
// and so keeps its original timeout.
func (c *Claim) giveExtraTime(o *output) {
	if c.runner != nil && c.MaxAttempts != 1 {
		o.hasExtraTime = true
		c.runner.Renew()
	}
}

// isInExtraTime reports whether the attempt has got extra time and has outlived its original deadline. A stream
// or a context that has copied that deadline fails then, so an error of the handler may really be a timeout.
func (c *Claim) isInExtraTime() (is bool) {
	if c.output.Load() != nil {
		c.change(func(o *output) { is = o.hasExtraTime && c.runner.Timing().Age >= c.Timeout })
	}
	return is
}

// hasMissedMove reports whether the attempt has saved a new value after half of its timeout, and so was due to
// yield. If such an attempt times out, or fails after its original deadline, a Once has kept it from yielding.
// Settle then treats the end as a yield, so that the job spends no attempt.
func (c *Claim) hasMissedMove() (missed bool) {
	if c.output.Load() != nil && c.MaxAttempts != 1 {
		c.change(func(o *output) { missed = o.advancedLate })
	}
	return missed
}

// moveInTest returns ErrMove after a new value if a user's test has asked that the job yield after each new
// value. Such a test shows that the handler can resume from each of its saves.
func (c *Claim) moveInTest(ctx context.Context, isNew bool) error {
	if test, ok := c.runner.(TestRunner); !ok || !isNew || !test.MovesAtSave() || c.MaxAttempts == 1 {
		return nil
	}
	c.change(func(o *output) { o.move = ErrMove })
	c.awaitOnces(ctx)
	return ErrMove
}

// afterHandler corrects the error of a handler that has dropped or hidden an error of Save, Once or WaitFor.
// It returns the error that decides the outcome of the attempt.
//
// For example, a Once returns ErrMove instead of calling its function, and the handler ignores the error and
// returns nil. The job must not complete, because a part of its work has not run. So the job yields.
func (c *Claim) afterHandler(err error) error {
	var move, wait, failure error
	var hasSkipped bool
	c.change(func(o *output) { move, wait, hasSkipped, failure = o.move, o.wait, o.hasSkipped, o.hiddenFailure() })
	if err == nil { // a handler that drops the error of WaitFor has taken "no signal yet" for a timeout
		err = wait
	}
	if failure != nil && isWait(err) {
		return failure
	}
	if move == nil || errors.Is(err, ErrMove) {
		return err
	}
	if err == nil {
		c.warn("the handler went on after its job had moved: return each error of Save and Once")
	}
	completesOrWaits := err == nil || isWait(err)
	if hasSkipped && completesOrWaits {
		return move
	}
	// A handler that wraps ErrMove with %v instead of %w hides it from errors.Is, but keeps its text.
	if err != nil && strings.Contains(text(err), ErrMove.Error()) {
		return move
	}
	return err
}
