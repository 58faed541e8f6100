package queue

import (
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The errors are defined in internal packages, because the store and the nodes return them too. This file gives
// them their public names. Where it matters, a comment says whether the failed call has changed anything, because
// a caller needs to know that before it repeats the call.

// The errors that calls of this package return. Test for them with errors.Is, because they are wrapped in a
// message that names the job, the queue or the field.
var (
	// ErrBadInput means that an argument or an option is invalid. Nothing was changed in Redis.
	ErrBadInput = jobdata.ErrBadInput

	// ErrTooLarge means that a payload is larger than Options.MaxPayload, or that a result, a saved value, a signal
	// or the jobs that a handler adds to its flow exceed their limit. The data was not stored.
	ErrTooLarge = jobdata.ErrTooLarge

	// ErrExists means that the queue already has a job with this JobOptions.ID. [Client.Signal] returns it if the
	// job can no longer take the signal. Nothing was stored.
	ErrExists = jobdata.ErrExists

	// ErrDuplicate means that another job owns the key in JobOptions.Unique. Nothing was changed.
	ErrDuplicate = jobdata.ErrDuplicate

	// ErrReserved means that a job with this JobOptions.ID was cancelled or removed, and that the id is still
	// reserved. The reservation lasts 10 minutes. Nothing was stored.
	ErrReserved = jobdata.ErrReserved

	// ErrNotKept comes together with ErrDuplicate. It means that you cannot await the job that owns the unique
	// key, because that job has started without JobOptions.Await, so its result is not kept.
	ErrNotKept = jobdata.ErrNotKept

	// ErrQueueFull means that the queue has reached its capacity. Nothing was stored.
	ErrQueueFull = jobdata.ErrQueueFull

	// ErrUnknown means that no reply came from Redis, so the command may or may not have been applied.
	ErrUnknown = jobdata.ErrUnknown

	// ErrUnconfirmed means that the job is stored, but that fewer replicas have confirmed it than
	// JobOptions.WaitReplicas asks for.
	ErrUnconfirmed = jobdata.ErrUnconfirmed

	// ErrNoJob means that the job was not found: it never existed, was removed, or has completed and is not kept.
	ErrNoJob = jobdata.ErrNoJob

	// ErrDead is returned by [Await] if the job has failed for good.
	ErrDead = jobdata.ErrDead

	// ErrNoQueue means that the queue does not exist: it was never used, or was removed.
	ErrNoQueue = jobdata.ErrNoQueue

	// ErrWrongState means that the operation is not possible in the job's current state. Nothing was changed.
	ErrWrongState = jobdata.ErrWrongState

	// ErrClosed means that [Client.Close] was called, or that the go-redis client was closed.
	ErrClosed = jobdata.ErrClosed

	// ErrUnreachable means that Redis cannot be reached. Nothing was sent, unless [IsUnknown] reports true for
	// the error.
	ErrUnreachable = jobdata.ErrUnreachable

	// ErrRefused means that Redis rejected the login or a command. Nothing was done.
	ErrRefused = jobdata.ErrRefused

	// ErrFull means that Redis is out of memory. Nothing was written.
	ErrFull = jobdata.ErrFull

	// ErrReadOnly means that Redis accepts no writes, for example because it is a replica or its disk is full.
	ErrReadOnly = jobdata.ErrReadOnly

	// ErrBusy means that Redis is busy or is still loading its data. Nothing was done.
	ErrBusy = jobdata.ErrBusy

	// ErrWrongType means that one of Kelpie's Redis keys has the wrong type, because another program uses that
	// key. Nothing was written.
	ErrWrongType = jobdata.ErrWrongType

	// ErrFormat means that the data in Redis was written by another major version of Kelpie.
	ErrFormat = jobdata.ErrFormat

	// ErrNoTLS comes together with ErrUnreachable. It means that the address asks for TLS, but the server does
	// not answer in TLS. A server with TLS that has no free connection can cause it too, but only until this
	// process has connected to that server once.
	ErrNoTLS = jobdata.ErrNoTLS

	// ErrWantsTLS comes together with ErrUnreachable. It means that the address does not ask for TLS, but the
	// server seems to expect it.
	ErrWantsTLS = jobdata.ErrWantsTLS

	// ErrCluster means that Redis runs in cluster mode. Pass a redis+cluster:// address to [Open].
	ErrCluster = jobdata.ErrCluster
)

// The reasons why a handler's context ends. Call context.Cause(ctx) in the handler to get the reason.
var (
	// ErrShutdown means that the node is stopping. The job goes back to its queue, or is dead if its MaxAttempts
	// is 1.
	ErrShutdown = jobdata.ErrShutdown

	// ErrSessionLost means that this node has lost its claim on the job, so another node may be running the job.
	ErrSessionLost = jobdata.ErrSessionLost

	// ErrTimeout means that the attempt has run for longer than JobOptions.Timeout.
	ErrTimeout = jobdata.ErrTimeout

	// ErrCancelled means that the job was cancelled, for example with [Client.Cancel]. [Await] also returns it
	// for a cancelled job.
	ErrCancelled = jobdata.ErrCancelled
)

type (
	// OpError wraps an error with the name of the operation that failed, and with its queue and job id.
	//
	// It has:
	//
	//	Op, Queue, Job string // the operation, the queue's name and the job's id; Queue and Job may be empty
	//	Err            error  // the underlying error
	//
	//	func Error() string
	//	func Unwrap() error
	OpError = jobdata.OpError

	// PanicError is the failure of a handler that panicked or called runtime.Goexit.
	//
	// It has:
	//
	//	Value any    // the value that was passed to panic, or a message after runtime.Goexit
	//	Stack []byte // the stack trace of the panic; nil after runtime.Goexit
	//
	//	func Error() (s string)
	PanicError = jobrun.PanicError
)

// IsUnknown reports whether the call that returned err may have taken effect in Redis despite the error, for
// example because the reply was lost. It returns false for nil.
func IsUnknown(err error) bool { return store.IsUnknown(err) }
