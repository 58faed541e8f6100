package queue

import (
	"context"
	"maps"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// State is where a job is. States lists them in the order of a job's life.
type State = store.State

// The states of a job. The last three are final.
const (
	Waiting   = store.Waiting
	Delayed   = store.Delayed
	Active    = store.Active
	Completed = store.Completed
	Dead      = store.Dead
	Cancelled = store.Cancelled
)

// States lists all states in the order of a job's life.
var States = store.States

type (
	// Handler runs one attempt of a job of any kind. Kind.Handler makes one from a
	// function that takes decoded inputs.
	Handler = store.Handler

	// Claim is one attempt of a job, as a Handler gets it. It embeds Info.
	Claim = store.Claim

	// Info describes a job and its present attempt. Its methods are described at [Job], which embeds it.
	//
	// It has:
	//
	//	ID, Kind, Queue string
	//	Attempt         int   // 1 + the attempts spent so far
	//	MaxAttempts     int   // that may be spent
	//	Fence           int64 // fencing token for the handler's side effects; rises with every claim in the queue
	//	Priority        int   // 0 to 9, 9 runs first
	//	EnqueuedAt      time.Time
	//	DueAt           time.Time     // first due time; EnqueuedAt where none was given
	//	Timeout         time.Duration // of this attempt
	//	Payload         []byte        // exactly as enqueued
	//	Group           string        // "" if it has none
	//	Order           Order
	//	Meta            Meta   // pairs of text that were set at the enqueue
	//	Flow, Step      string // the id of its flow and the name of its step; "" if it has none
	//
	//	func HoldGroup(d time.Duration)
	//	func Now() time.Time
	//	func Backoff() Backoff
	//	func Progress(fraction float64, text string)
	//	func Log(line string)
	//	func Result(v any) (err error)
	//	func KeepsResult() bool
	//	func Output() io.Writer
	//	func Load(ctx context.Context, name string, v any) (found bool, err error)
	//	func Save(ctx context.Context, name string, v any) error
	//	func WaitFor(ctx context.Context, name string, timeout time.Duration, v any) (came bool, err error)
	Info = store.Info

	// Failure is one failed attempt.
	//
	// It has:
	//
	//	Attempt int
	//	At      time.Time
	//	Node    string
	//	Reason  string // failed, timeout, panic, refused, undecodable, stalled, expired or replaced; or interrupted
	//	Error   string
	//	Worker  string // the pull worker that ran it, if that is known
	Failure = store.Failure

	// Backoff is the wait between two attempts. Up to 10 % are added, so that jobs which failed
	// together do not run again together. The zero value waits 1, 4, 9, ... seconds.
	//
	// It has:
	//
	//	Growth Growth        // default Quadratic
	//	Base   time.Duration // default 1 s
	//	Max    time.Duration // default, and at most, 24 h; jitter included
	//
	//	func Delay(spent int) time.Duration
	//	func String() string
	Backoff = store.Backoff

	// Growth is how the wait between attempts grows.
	Growth = store.Growth
)

// Middleware runs around each attempt: next decodes the input and calls the handler. It may pass
// another context to next, change the error, or return without calling next. Its error counts
// like that of a handler, and a panic of the handler passes through it. job is a copy, so the
// handler sees no change of its fields. See node.Config and queuetest.Options.
type Middleware = func(ctx context.Context, job *Info, next func(context.Context) error) error

// Quadratic waits Base·attempts², Exponential Base·2^(attempts-1), Constant Base.
const (
	Quadratic   = store.Quadratic
	Exponential = store.Exponential
	Constant    = store.Constant
)

// Reasons of a Failure.
const (
	ReasonFailed      = store.ReasonFailed
	ReasonTimeout     = store.ReasonTimeout
	ReasonPanic       = store.ReasonPanic
	ReasonRefused     = store.ReasonRefused     // the handler returned Discard
	ReasonUndecodable = store.ReasonUndecodable // the payload cannot be decoded
	ReasonStalled     = store.ReasonStalled     // the node died, or interrupted a job with one attempt
	ReasonExpired     = store.ReasonExpired     // JobOptions.Expires had passed; the job is cancelled
	ReasonReplaced    = store.ReasonReplaced    // a newer job took its unique key; the job is cancelled
)

// ReasonInterrupted is the reason of each entry of Record.Interruptions.
const ReasonInterrupted = store.ReasonInterrupted

// Reasons lists all reasons of an error.
var Reasons = store.Reasons

// Snooze is an error for a handler to return: the job runs again after d, and the
// attempt does not count.
func Snooze(d time.Duration) error { return store.Snooze(d) }

// RetryIn is an error for a handler to return: the attempt failed because of err, and the
// job runs again after exactly d, unless this was its last attempt.
func RetryIn(d time.Duration, err error) error { return store.RetryIn(d, err) }

// RetryAfter is RetryIn with a minimum: the job waits for d or for its own backoff,
// whichever is longer. It suits a Retry-After header.
func RetryAfter(d time.Duration, err error) error { return store.RetryAfter(d, err) }

// Discard is an error for a handler to return: the attempt failed because of err, and the
// job is dead at once, whatever attempts it has left.
func Discard(err error) error { return store.Discard(err) }

// Each is an error for a handler of node.HandleMany to return. It has the errors of some jobs, by their
// index in the call, and the other jobs complete. Each returns nil if there is no error.
func Each(errs map[int]error) error {
	errs = maps.Clone(errs)
	maps.DeleteFunc(errs, func(_ int, err error) bool { return err == nil })
	if len(errs) == 0 {
		return nil
	}
	return store.JobErrors(errs)
}

// Outcome is what the error of a handler asks for.
//
// It has:
//
//	func String() string
//	func State() State
type Outcome = store.Outcome

// The results of OutcomeOf.
const (
	OutcomeComplete = store.OutcomeComplete // nil
	OutcomeSnooze   = store.OutcomeSnooze   // Snooze, a wait for a signal, and ErrMove: this is no failure
	OutcomeRetry    = store.OutcomeRetry    // RetryIn, RetryAfter and all other errors
	OutcomeDead     = store.OutcomeDead     // Discard and Undecodable
)

// OutcomeOf tells a Middleware what the error of a handler means, also if it is wrapped. delay is
// that of Snooze, RetryIn or RetryAfter, and 0 for other errors. OutcomeOf does not know the job:
// after its last attempt, OutcomeRetry makes it dead.
func OutcomeOf(err error) (outcome Outcome, delay time.Duration) { return store.OutcomeOf(err) }

// Undecodable marks err as a payload that cannot be decoded: the job is dead at once,
// since the same bytes will not decode another time.
func Undecodable(err error) error { return store.Undecodable(err) }
