package queue

import "github.com/kelpiehq/kelpie/internal/store"

// Errors of this package. errors.Is finds each of them; the text around it names the
// job, the queue or the field.
var (
	ErrBadInput    = store.ErrBadInput    // a value breaks a rule; nothing was sent
	ErrTooLarge    = store.ErrTooLarge    // the payload is over Options.MaxPayload; nothing was sent
	ErrExists      = store.ErrExists      // a job with this id exists; nothing was stored
	ErrDuplicate   = store.ErrDuplicate   // another job has the key JobOptions.Unique; nothing was changed
	ErrReserved    = store.ErrReserved    // the job with this id was cancelled or removed; nothing was stored
	ErrNotKept     = store.ErrNotKept     // with ErrDuplicate: it is too late to await the job that has the key
	ErrQueueFull   = store.ErrQueueFull   // the queue is at its capacity; nothing was stored
	ErrUnknown     = store.ErrUnknown     // no reply came: the command may have been applied
	ErrUnconfirmed = store.ErrUnconfirmed // stored, but on fewer replicas than wanted
	ErrNoJob       = store.ErrNoJob       // the job has completed, was removed or never existed
	ErrDead        = store.ErrDead        // Await: the job is dead
	ErrNoQueue     = store.ErrNoQueue     // no queue of this name was ever used
	ErrWrongState  = store.ErrWrongState  // not possible in the job's state; nothing was changed
	ErrClosed      = store.ErrClosed      // the client is closed; nothing was sent
	ErrUnreachable = store.ErrUnreachable // Redis cannot be reached; nothing was sent, unless IsUnknown
	ErrRefused     = store.ErrRefused     // Redis refused the login or a command; nothing was done
	ErrFull        = store.ErrFull        // Redis is out of memory; nothing was written
	ErrReadOnly    = store.ErrReadOnly    // Redis accepts no writes: a replica, or a full disk
	ErrBusy        = store.ErrBusy        // Redis is busy or still loading; nothing was done
	ErrWrongType   = store.ErrWrongType   // another program uses a key of Kelpie; nothing was written
	ErrFormat      = store.ErrFormat      // another major version of Kelpie wrote the data
	ErrNoTLS       = store.ErrNoTLS       // with ErrUnreachable: the server does not speak TLS
	ErrWantsTLS    = store.ErrWantsTLS    // with ErrUnreachable: the server seems to expect TLS
	ErrCluster     = store.ErrCluster     // Redis runs in cluster mode, and the address is not redis+cluster://
)

// Errors that only nodes receive.
var (
	ErrGone      = store.ErrGone      // the session was declared dead
	ErrStale     = store.ErrStale     // a newer command came before; this one may have been applied earlier
	ErrOvertaken = store.ErrOvertaken // a newer command came before; this one will never be applied
	ErrLockLost  = store.ErrLockLost  // the caller does not hold the sweeper lock
)

// Reasons why a handler's context ends. context.Cause returns them.
var (
	ErrShutdown    = store.ErrShutdown    // the node stops; the job goes back to its queue, or is dead if it has one attempt
	ErrSessionLost = store.ErrSessionLost // another node may run this job now
	ErrTimeout     = store.ErrTimeout     // the attempt took longer than JobOptions.Timeout
	ErrCancelled   = store.ErrCancelled   // Client.Cancel ended the job
)

type (
	// OpError says which operation failed, and why.
	//
	// It has:
	//
	//	Op, Queue, Job string // Queue and Job may be empty
	//	Err            error
	//
	//	func Error() string
	//	func Unwrap() error
	OpError = store.OpError

	// PanicError is the failure of a handler that panicked or called runtime.Goexit.
	//
	// It has:
	//
	//	Value any
	//	Stack []byte
	//
	//	func Error() (s string)
	PanicError = store.PanicError
)

// IsUnknown reports whether a command that returned err may have been applied.
func IsUnknown(err error) bool { return store.IsUnknown(err) }

// Cause returns the kind of an error in one word, for metrics: full, read_only, refused,
// busy, wrong_type, cluster, closed, format, queue_full, no_script, unreachable (nothing was
// sent), no_answer (the command may have been applied) or other. It is "" without an error.
func Cause(err error) string { return store.Cause(err) }
