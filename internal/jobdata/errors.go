package jobdata

import (
	"errors"
	"strings"
)

// A caller whose call has failed must decide what to do next: correct its input, try again later, or find out
// whether the call took effect after all. These errors tell the cases apart. They are defined in this package so
// that every layer, from the calls to Redis up to package queue, returns the same values. OpError adds the
// operation, the queue and the job to such an error.

// The errors that calls return. Test for them with errors.Is, because they are usually wrapped in an error that
// names the job, the queue or the field. IsUnknown, which some of the comments mention, is in the packages store
// and queue.
var (
	// ErrBadInput means that an argument or a field is invalid. Nothing was changed.
	ErrBadInput = errors.New("bad input")
	// ErrTooLarge means that a payload, a result or a saved value exceeds its size limit, and was not stored.
	ErrTooLarge = errors.New("payload is over the limit")
	// ErrExists means that another job already has the id. Nothing was stored.
	ErrExists = errors.New("a job with this id exists")
	// ErrDuplicate means that another job owns the unique key. Nothing was changed.
	ErrDuplicate = errors.New("another job has this unique key")
	// ErrReserved means that the id is still reserved for a job that was cancelled or removed. Nothing was stored.
	ErrReserved = errors.New("the job with this id was cancelled or removed, and its id stays reserved for 10 minutes; to replace a job, use a unique key with replace")
	// ErrNotKept comes together with ErrDuplicate. The caller cannot await the job that owns the unique key,
	// because that job has already started and does not keep its result.
	ErrNotKept = errors.New("it has started without await, so its result is not kept")
	// ErrQueueFull means that the queue has reached its capacity. Nothing was stored.
	ErrQueueFull = errors.New("the queue is full")
	// ErrUnknown means that Redis may or may not have applied the command.
	ErrUnknown = errors.New("result unknown")
	// ErrUnconfirmed means that the job is stored, but fewer replicas than requested have confirmed it.
	ErrUnconfirmed = errors.New("stored, not confirmed")
	// ErrNoJob means that the job has completed and is past its retention, was removed, or never existed.
	ErrNoJob = errors.New("no such job")
	// ErrDead means that the job which the caller has awaited has failed for good.
	ErrDead = errors.New("the job is dead")
	// ErrNoQueue means that no queue with this name was ever used, or that it was removed.
	ErrNoQueue = errors.New("no such queue")
	// ErrNoSchedule means that no schedule has this name.
	ErrNoSchedule = errors.New("no such schedule")
	// ErrWrongState means that the current state does not allow the operation. For example, an active job cannot
	// be rescheduled. Nothing was changed.
	ErrWrongState = errors.New("not possible in this state")
	// ErrLockLost means that the caller does not own the lock of the sweeper, which is the leader among the nodes.
	ErrLockLost = errors.New("the sweeper lock is not held")
	// ErrFormat means that another major version of Kelpie wrote the data in Redis.
	ErrFormat = errors.New("the data has another format")
	// ErrClosed means that the client, or its go-redis client, was closed before the call. Nothing was sent to Redis.
	ErrClosed = errors.New("the client is closed")
	// ErrGone means that Redis rejected a node's command, because the node's session (its registration in the
	// cluster) was declared dead.
	ErrGone = errors.New("the session was declared dead")
	// ErrStale means that Redis ignored the command, because a newer command of the same sender arrived first.
	// Redis may have applied an earlier copy of the ignored command.
	ErrStale = errors.New("the command arrived after a newer one")
	// ErrOvertaken is like ErrStale, but Redis has certainly not applied the command, and never will.
	ErrOvertaken = errors.New("a newer command arrived first")
	// ErrUnreachable means that the connection to Redis failed. Nothing was sent, unless IsUnknown reports true.
	ErrUnreachable = errors.New("Redis is not reachable")
	// ErrRefused means that Redis rejected the credentials, or does not allow a command. Nothing was done, unless
	// IsUnknown reports true: a missing permission can stop a script halfway.
	ErrRefused = errors.New("Redis refused the login or the command")
	// ErrFull means that Redis has reached its memory limit. Nothing was written.
	ErrFull = errors.New("Redis is out of memory")
	// ErrReadOnly means that Redis rejects writes: it is a replica, cannot write to its disk (MISCONF), or has too
	// few replicas.
	ErrReadOnly = errors.New("Redis does not accept writes")
	// ErrBusy means that Redis cannot serve the command yet, for example while it loads its data. Nothing was done.
	ErrBusy = errors.New("Redis is busy or still loading")
	// ErrWrongType means that one of Kelpie's keys has an unexpected Redis type. Nothing was written.
	ErrWrongType = errors.New("a key of the namespace has the wrong type")
	// ErrNoTLS comes together with ErrUnreachable. The client uses TLS, but the server may not. Nothing was sent.
	ErrNoTLS = errors.New("the server does not answer in TLS")
	// ErrWantsTLS comes together with ErrUnreachable. The server closed the connection before its first reply,
	// which is typical of a server that expects TLS.
	ErrWantsTLS = errors.New("the server hung up before its first answer")
	// ErrCluster means that the server belongs to a Redis Cluster, but the address does not begin with
	// redis+cluster://. Nothing was done.
	ErrCluster = errors.New("Redis runs in cluster mode, which needs a redis+cluster:// address")
)

// The reasons why a handler's context is cancelled. A handler reads the reason with context.Cause.
var (
	// ErrShutdown means that the node which runs the handler is stopping.
	ErrShutdown = errors.New("the node shuts down")
	// ErrSessionLost means that the node has lost its session (its registration in the cluster), and with it the
	// ownership of its jobs. Another node may already be running the job.
	ErrSessionLost = errors.New("the session was lost: another node may run this job now")
	// ErrTimeout means that the attempt has run for longer than the job's timeout.
	ErrTimeout = errors.New("the time for this attempt is over")
	// ErrCancelled means that the job was cancelled. A caller who awaits the job also gets this error.
	ErrCancelled = errors.New("the job was cancelled")
)

// BadInput, wrapped with %w, marks an error as ErrBadInput without changing its text.
var BadInput error = Silent(ErrBadInput)

// Silent returns an error that has an empty text, and that errors.Is matches with err. Wrap it with %w to make
// another error match err without making its text longer.
func Silent(err error) error { return silent{err} }

type silent struct{ error }

func (silent) Error() string   { return "" }
func (s silent) Unwrap() error { return s.error }

// OpError wraps an error with the name of the operation that failed, and with its queue and job.
type OpError struct {
	Op, Queue, Job string // the operation, the queue's name and the job's id; Queue and Job may be empty
	Err            error  // the underlying error
}

// Error returns a text of the form "OP in queue QUEUE, job JOB: ERR". It omits an empty Queue or Job.
func (e *OpError) Error() string {
	s := e.Op
	if e.Queue != "" {
		s += " in queue " + e.Queue
	}
	if e.Job != "" {
		s += ", job " + e.Job
	}
	return s + ": " + e.Err.Error()
}

// Unwrap returns Err, so that errors.Is and errors.As can inspect it.
func (e *OpError) Unwrap() error { return e.Err }

// plain words the error for a person. The name of an operation, such as "describe", is internal and helps only in a
// log, so the text begins with the job or the queue instead. If the error has neither, the operation stays, because
// it then names its own subject, as in "read flow order-17".
func (e *OpError) plain() string {
	cause := strings.TrimPrefix(e.Err.Error(), ErrWrongState.Error()+": ") // the reason behind it says more
	switch {
	case e.Queue == "" && e.Job == "":
		return e.Op + ": " + cause
	case e.Queue == "":
		return "job " + e.Job + ": " + cause
	case cause == ErrNoQueue.Error():
		return cause + ": " + e.Queue
	case e.Job == "":
		return "queue " + e.Queue + ": " + cause
	}
	return "job " + e.Job + " in queue " + e.Queue + ": " + cause
}

// PlainText returns the text of an error for a page or the command line, with each OpError in it worded for a
// person. For example, "describe in queue nope: no such queue" becomes "no such queue: nope".
func PlainText(err error) string {
	var causes []error
	switch e := err.(type) { // not errors.As: this function visits each error of the tree by itself
	case *OpError:
		return e.plain()
	case interface{ Unwrap() error }:
		causes = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		causes = e.Unwrap()
	}
	text := err.Error()
	for _, cause := range causes {
		if cause != nil {
			text = strings.Replace(text, cause.Error(), PlainText(cause), 1)
		}
	}
	return text
}
