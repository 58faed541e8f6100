package jobrun

import (
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A handler returns only an error. Normally nil completes the job, and any other error retries it after its
// backoff. But a handler may know better: the job should run again in an hour, or no retry can ever succeed. It
// then returns one of the special errors that this file creates, and Claim.Settle turns that error into the outcome
// which it asks for.

// handlerResult is an error with which a handler chooses what happens to its job.
type handlerResult struct {
	verb  jobdata.Outcome
	delay time.Duration
	exact bool // ignore the job's backoff
	err   error

	signal  string // the name of the signal for which a snooze waits
	forTurn bool   // see SnoozeForTurn
	stopped bool   // the release counts as an interruption: see Stopped
	noRoom  bool   // see NoRoom

	unreadable string // why the payload could not be decoded: see PutOffUnreadable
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

// Snooze returns an error that ends an attempt without spending it. The job runs again after d, with the same
// attempt number.
func Snooze(d time.Duration) error {
	return &handlerResult{verb: jobdata.OutcomeSnooze, delay: max(d, 0), exact: true}
}

// SnoozeForTurn is like Snooze, for a job that has waited in vain for its turn. A handler of many jobs (see
// call.go) gets late retries and suspects in small calls, and is already running as many of these calls as it may.
// The job's history records this reason.
func SnoozeForTurn(d time.Duration) error {
	return &handlerResult{verb: jobdata.OutcomeSnooze, delay: max(d, 0), exact: true, forTurn: true}
}

// RetryIn returns an error that fails the attempt because of err. The job runs again after exactly d, unless this
// was its last attempt.
func RetryIn(d time.Duration, err error) error {
	return &handlerResult{verb: jobdata.OutcomeRetry, delay: max(d, 0), exact: true, err: err}
}

// RetryAfter is like RetryIn, but the job waits for d or for its own backoff, whichever is longer. It suits the
// HTTP header Retry-After.
func RetryAfter(d time.Duration, err error) error {
	return &handlerResult{verb: jobdata.OutcomeRetry, delay: max(d, 0), err: err}
}

// Discard returns an error that fails the attempt because of err. The job is dead at once, even if it has attempts
// left.
func Discard(err error) error { return &handlerResult{verb: jobdata.OutcomeDead, err: err} }

// OutcomeOf returns the outcome and the delay that a handler's error asks for. It looks only at the error.
// Claim.Settle also considers the job, such as the attempts that it has left.
func OutcomeOf(err error) (jobdata.Outcome, time.Duration) {
	o, chosen := errors.AsType[*handlerResult](err)
	switch {
	case err == nil:
		return jobdata.OutcomeComplete, 0
	case IsUnreadable(err):
		return jobdata.OutcomeDead, 0
	case chosen && o.verb == jobdata.OutcomeRelease: // not a failure, and users' programs know only four outcomes
		return jobdata.OutcomeSnooze, 0
	case chosen:
		return o.verb, min(o.delay, jobdata.MaxDelay)
	}
	return jobdata.OutcomeRetry, 0
}

// NoRoom returns the error of a handler that could not begin its work, because running jobs have used up a resource
// of its node, such as file descriptors. The job returns to its queue and spends no attempt, even if it has only
// one. The node logs the cause, and takes fewer jobs for a while.
func NoRoom(why error) error {
	return &handlerResult{verb: jobdata.OutcomeRelease, err: why, noRoom: true}
}

// NoRoomOf returns the argument of NoRoom if the attempt has ended with that error, and otherwise nil.
func NoRoomOf(s *Result) error { return s.noRoom }
