package jobrun

import (
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Snooze ends an attempt without spending it: the job runs again after d with
// the same attempt number.
func Snooze(d time.Duration) error {
	return &handlerResult{verb: jobdata.OutcomeSnooze, delay: max(d, 0), exact: true}
}

// SnoozeForTurn is Snooze for a job that has found no turn in a handler of many jobs. Its record says so.
func SnoozeForTurn(d time.Duration) error {
	return &handlerResult{verb: jobdata.OutcomeSnooze, delay: max(d, 0), exact: true, forTurn: true}
}

// RetryIn fails the attempt because of err and runs the job again after exactly
// d, unless this was its last attempt.
func RetryIn(d time.Duration, err error) error {
	return &handlerResult{verb: jobdata.OutcomeRetry, delay: max(d, 0), exact: true, err: err}
}

// RetryAfter fails the attempt because of err. The job runs again after d or its own
// backoff, whichever is longer. It suits a Retry-After header.
func RetryAfter(d time.Duration, err error) error {
	return &handlerResult{verb: jobdata.OutcomeRetry, delay: max(d, 0), err: err}
}

// Discard fails the attempt because of err. The job is dead at once, even if it has
// attempts left.
func Discard(err error) error { return &handlerResult{verb: jobdata.OutcomeDead, err: err} }

// handlerResult is an error with which a handler chooses what happens to its job.
type handlerResult struct {
	verb  jobdata.Outcome
	delay time.Duration
	exact bool // ignore the job's backoff
	err   error

	signal  string // that a snooze waits for
	forTurn bool   // see SnoozeForTurn
	stopped bool   // a release is an interruption
	noRoom  bool   // see NoRoom

	unreadable string // the error of a payload: see PutOffUnreadable
}

func (o *handlerResult) Error() string {
	switch {
	case o.err != nil:
		return o.err.Error()
	case o.signal != "":
		return "waits for the signal " + o.signal
	case o.forTurn:
		return fmt.Sprintf("snoozed for %v, since it waits for a turn", o.delay)
	case o.verb == jobdata.OutcomeSnooze:
		return fmt.Sprintf("snoozed for %v", o.delay)
	}
	return "discarded"
}

func (o *handlerResult) Unwrap() error { return o.err }

// OutcomeOf returns the outcome and the delay that a handler's error asks for. It looks only at the error.
// Claim.Settle also considers the job, such as the attempts that it has left.
func OutcomeOf(err error) (jobdata.Outcome, time.Duration) {
	o, chosen := errors.AsType[*handlerResult](err)
	switch {
	case err == nil:
		return jobdata.OutcomeComplete, 0
	case IsUnreadable(err):
		return jobdata.OutcomeDead, 0
	case chosen && o.verb == jobdata.OutcomeRelease: // no failure, and released programs know only four outcomes
		return jobdata.OutcomeSnooze, 0
	case chosen:
		return o.verb, min(o.delay, jobdata.MaxDelay)
	}
	return jobdata.OutcomeRetry, 0
}

// NoRoom returns the error of a handler that could not begin its work, because its node lacks a resource that
// running jobs hold. The job returns to its queue and spends no attempt, also if it has only one. The node logs
// why, and takes fewer jobs for a while.
func NoRoom(why error) error {
	return &handlerResult{verb: jobdata.OutcomeRelease, err: why, noRoom: true}
}

// NoRoomOf returns the argument of NoRoom if the attempt has ended with that error, and otherwise nil.
func NoRoomOf(s *Result) error { return s.noRoom }
