package queue

import (
	"context"
	"maps"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// This file contains what the author of a handler works with: the states of a job, the description of the current
// attempt, and the errors with which a handler decides what happens to its job. For example, a handler returns
// Snooze(time.Minute) to run again in a minute, or Discard(err) to give up. Most names are aliases, because the
// packages jobdata and jobrun implement them for all of Kelpie.

// State is the stage that a job has reached, such as Waiting or Completed.
type State = jobdata.State

// The states of a job. A job that is waiting, delayed or active is unfinished. In the other states it has ended.
const (
	// Waiting means that the job is due, and waits for a worker.
	Waiting = jobdata.Waiting

	// Delayed means that the job is due later, for example because of JobOptions.Delay or a retry's backoff.
	Delayed = jobdata.Delayed

	// Active means that a node or worker has claimed the job to run it.
	Active = jobdata.Active

	// Completed means that the job's handler has succeeded.
	Completed = jobdata.Completed

	// Dead means that the job has failed for good. It is kept, so that you can run it again with [Client.Retry].
	Dead = jobdata.Dead

	// Cancelled means that the job was cancelled, has expired, or was replaced by a newer job with its unique
	// key.
	Cancelled = jobdata.Cancelled
)

// States lists all states in the order of a job's life.
var States = jobdata.States

type (
	// Info describes a job and its current attempt. Its methods are documented at [Job], which embeds Info.
	//
	// It has:
	//
	//	ID, Kind, Queue string // the job's id, its type (which selects the handler), and its queue
	//	// Attempt is the number of this attempt, starting at 1. A run that does not count against MaxAttempts, such
	//	// as a run that snoozes, does not raise the number.
	//	Attempt int
	//	// MaxAttempts is how many attempts the job gets. If the last attempt fails, the job is dead (failed for good).
	//	MaxAttempts int
	//	// Fence is a fencing token: a number that rises each time a job of the queue is handed to a worker. Store it
	//	// with your side effects, so that you can reject a late write from an earlier run of the job.
	//	Fence      int64
	//	Priority   int           // 0 to 9; a higher priority runs first
	//	EnqueuedAt time.Time     // when the job was enqueued
	//	DueAt      time.Time     // when the job first became due; equals EnqueuedAt if the job had no delay
	//	Timeout    time.Duration // how long this attempt may run
	//	Payload    []byte        // the job's input, exactly as it was enqueued
	//	Group      string        // the job's group key, such as a tenant, or ""
	//	Order      Order         // how the job is ordered within its group, or "" if it is not ordered
	//	Meta       Meta          // the key-value metadata that the job was enqueued with
	//	Flow, Step string        // the id of the job's flow and the name of its step, or "" outside a flow
	//
	//	func Now() time.Time
	//	func Backoff() Backoff
	//	func HoldGroup(d time.Duration)
	//	func Progress(fraction float64, text string)
	//	func Log(line string)
	//	func Result(v any) (err error)
	//	func KeepsResult() bool
	//	func Output() io.Writer
	//	func Load(ctx context.Context, name string, v any) (found bool, err error)
	//	func Save(ctx context.Context, name string, v any) error
	//	func WaitFor(ctx context.Context, name string, timeout time.Duration, v any) (came bool, err error)
	Info = jobrun.Info

	// Failure describes one failed or interrupted attempt of a job: when it ended, on which node, and why.
	// Record.Errors and Record.Interruptions list them.
	//
	// It has:
	//
	//	Attempt int       // the number of the attempt, starting at 1
	//	At      time.Time // when the failure was recorded
	//	Node    string    // the name of the node that owned the attempt
	//	Reason  string    // failed, timeout, panic, refused, undecodable, stalled, expired, replaced or interrupted
	//	Error   string    // the error message, shortened to at most 4 KiB
	//	Worker  string    // the pull worker (a worker that fetches jobs over HTTP) that ran the attempt, if known
	Failure = jobdata.Failure

	// Backoff is the wait before each retry of a job. The zero value waits 1, 4, 9, ... seconds. Up to 10 % of
	// random jitter is added, so that jobs which failed together do not all retry at the same moment.
	//
	// It has:
	//
	//	Growth Growth        // how the delay grows with each attempt; default Quadratic
	//	Base   time.Duration // the delay after the first attempt; default 1 s
	//	Max    time.Duration // the longest delay, including jitter; the default and the upper limit are 24 h
	//
	//	func Delay(spent int) time.Duration
	//	func String() string
	Backoff = jobdata.Backoff

	// Growth selects how a Backoff grows from one retry to the next: Quadratic, Exponential or Constant.
	Growth = jobdata.Growth
)

// Middleware is a function that wraps each attempt of a job, for example to log it. Calling next decodes the
// input and runs the handler. A middleware may pass another context to next, change the error, or return without
// calling next.
//
// The error that the middleware returns is treated like the error of a handler. If the handler panics, the panic
// passes through the middleware. job is a copy, so the handler does not see changes to its fields. Set middleware
// in node.Config or queuetest.Options.
type Middleware = func(ctx context.Context, job *Info, next func(context.Context) error) error

// The values of Backoff.Growth. In the formulas, n is the number of attempts that the job has used.
const (
	// Quadratic waits Base·n², such as 1, 4 and 9 seconds. It is the default.
	Quadratic = jobdata.Quadratic

	// Exponential waits Base·2^(n-1), such as 1, 2 and 4 seconds.
	Exponential = jobdata.Exponential

	// Constant waits for Base before every retry.
	Constant = jobdata.Constant
)

// The values of Failure.Reason.
const (
	// ReasonFailed means that the handler returned an error.
	ReasonFailed = jobdata.ReasonFailed

	// ReasonTimeout means that the attempt ran for longer than JobOptions.Timeout.
	ReasonTimeout = jobdata.ReasonTimeout

	// ReasonPanic means that the handler panicked.
	ReasonPanic = jobdata.ReasonPanic

	// ReasonRefused means that the handler returned [Discard].
	ReasonRefused = jobdata.ReasonRefused

	// ReasonUndecodable means that the payload could not be decoded.
	ReasonUndecodable = jobdata.ReasonUndecodable

	// ReasonStalled means that the node crashed during the attempt, or that the node interrupted a job that has
	// only one attempt.
	ReasonStalled = jobdata.ReasonStalled

	// ReasonExpired means that the job was cancelled because JobOptions.Expires had passed.
	ReasonExpired = jobdata.ReasonExpired

	// ReasonReplaced means that the job was cancelled because a newer job took its unique key.
	ReasonReplaced = jobdata.ReasonReplaced
)

// ReasonInterrupted is the reason of each entry of Record.Interruptions.
const ReasonInterrupted = jobdata.ReasonInterrupted

// Reasons lists the reasons that an entry of Record.Errors can have. Filter.Reasons accepts these values.
var Reasons = jobdata.Reasons

// Snooze returns an error with which a handler postpones its job. The job runs again after d. A snooze is not a
// failure, and does not use up an attempt.
func Snooze(d time.Duration) error { return jobrun.Snooze(d) }

// RetryIn returns an error with which a handler fails the attempt and chooses the time of the retry. err is
// recorded as the cause, and the job runs again after exactly d instead of after its backoff. If this was the
// last attempt, the job is dead.
func RetryIn(d time.Duration, err error) error { return jobrun.RetryIn(d, err) }

// RetryAfter is like [RetryIn], but d is only a minimum: the job waits for d or for its own backoff, whichever is
// longer. Use it for the Retry-After header of an HTTP response.
func RetryAfter(d time.Duration, err error) error { return jobrun.RetryAfter(d, err) }

// Discard returns an error with which a handler fails its job for good. err is recorded as the cause, and the job
// is dead at once, even if it has attempts left. Use it when a retry cannot succeed. The job is not deleted.
func Discard(err error) error { return jobrun.Discard(err) }

// Each returns an error with which a handler of node.HandleMany fails only some of its jobs. errs maps the index
// of a job in the call to the job's error. The other jobs complete. Each returns nil if errs contains no error
// other than nil.
func Each(errs map[int]error) error {
	errs = maps.Clone(errs)
	maps.DeleteFunc(errs, func(_ int, err error) bool { return err == nil })
	if len(errs) == 0 {
		return nil
	}
	return jobrun.JobErrors(errs)
}

// Outcome is what a handler's return value asks Kelpie to do with the job. See [OutcomeOf].
//
// It has:
//
//	func String() string
//	func State() State
type Outcome = jobdata.Outcome

// The results of OutcomeOf.
const (
	// OutcomeComplete means that the handler returned nil, so the job is completed.
	OutcomeComplete = jobdata.OutcomeComplete

	// OutcomeSnooze means that the job runs again, and that the attempt is not a failure. The handler returned
	// Snooze, ErrMove, or the error with which Job.WaitFor waits for a signal.
	OutcomeSnooze = jobdata.OutcomeSnooze

	// OutcomeRetry means that the attempt has failed, and that the job is retried if it has attempts left. The
	// handler returned RetryIn, RetryAfter or an ordinary error.
	OutcomeRetry = jobdata.OutcomeRetry

	// OutcomeDead means that the job has failed for good. The handler returned Discard or Undecodable. After
	// Undecodable, a node may let the job wait for another release instead.
	OutcomeDead = jobdata.OutcomeDead
)

// OutcomeOf classifies the error that a handler returned, even if the error is wrapped. A [Middleware] can use it
// to tell a failure from a snooze. delay is the duration that was passed to Snooze, RetryIn or RetryAfter, and 0
// for other errors.
//
// OutcomeOf sees only the error, not the job. So it also returns OutcomeRetry for a job's last attempt, although
// the job is then dead.
func OutcomeOf(err error) (outcome Outcome, delay time.Duration) { return jobrun.OutcomeOf(err) }

// Undecodable returns an error with which a handler reports that it cannot decode the payload. err is recorded as
// the cause. A retry would get the same bytes, so the job is dead at once, unless another release of your program
// serves its kind or has done so within the last hour. The job then waits for that release, and spends no attempt.
// See docs/guides/changing-jobs.md.
func Undecodable(err error) error { return jobrun.Undecodable(err) }
