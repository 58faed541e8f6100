package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
)

// The errors that calls return. Test for them with errors.Is, because they are usually wrapped in an error that
// names the job, the queue or the field.
var (
	// ErrBadInput means that an argument or a field is invalid. Nothing was sent to Redis.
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
	// ErrNoQueue means that no queue with this name was ever used.
	ErrNoQueue = errors.New("no such queue")
	// ErrWrongState means that the current state does not allow the operation. For example, an active job cannot
	// be rescheduled. Nothing was changed.
	ErrWrongState = errors.New("not possible in this state")
	// ErrLockLost means that the caller does not own the lock of the sweeper, which is the leader among the nodes.
	ErrLockLost = errors.New("the sweeper lock is not held")
	// ErrFormat means that another major version of Kelpie wrote the data in Redis.
	ErrFormat = errors.New("the data has another format")
	// ErrClosed means that the client was closed before the call. Nothing was sent to Redis.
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

// AdviceShards says what to do about ErrShards.
const AdviceShards = "use a redis+cluster:// address; if a managed service refuses that, choose its OSS cluster policy or a database without clustering"

// ErrShards is the ErrCluster for a CROSSSLOT reply. A proxy that hides the cluster can also send that reply.
var ErrShards = fmt.Errorf("Redis keeps the keys in several shards (%s)%w", AdviceShards, silent{ErrCluster})

// ErrSentinel means that the address names a Sentinel instead of a Redis server. It is an ErrReadOnly, but
// waiting for a failover does not help.
var ErrSentinel = fmt.Errorf("it is a Sentinel, which needs an address such as redis+sentinel://host:port/MASTER%w", silent{ErrReadOnly})

// ErrScriptTime means that the server forbids TIME in scripts. It is an ErrRefused, but granting an ACL
// permission does not help.
var ErrScriptTime = fmt.Errorf("this Redis does not allow TIME in scripts, which Kelpie needs%w", silent{ErrRefused})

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
var BadInput error = silent{ErrBadInput}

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

// plain words the error for a person. The name of the operation, such as "describe", is Kelpie's own and helps only
// in a log. So the text begins with the job or the queue. An operation without a queue names its own subject, as in
// "read flow order-17", and stays.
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

// Unwrap returns Err, so that errors.Is and errors.As can inspect it.
func (e *OpError) Unwrap() error { return e.Err }

// HandshakeError means that a server has not answered a TLS handshake. A server without TLS does that, but so does
// a server with TLS at maxclients, which hangs up before it could send its reason.
type HandshakeError struct {
	Err    error
	HadTLS bool // this process has used TLS with that server before, so the error is no ErrNoTLS
}

func (e *HandshakeError) Error() string {
	const hungUp = "the server hung up in the TLS handshake: it has no free connection (maxclients), or "
	switch {
	case ConnectionLost(e.Err) && e.HadTLS:
		return hungUp + "is shutting down: " + e.Err.Error()
	case ConnectionLost(e.Err):
		return hungUp + "has no TLS: " + e.Err.Error()
	case e.HadTLS:
		return "the server did not answer the TLS handshake in time: " + e.Err.Error()
	}
	return ErrNoTLS.Error() + ": " + e.Err.Error()
}

func (e *HandshakeError) Unwrap() error        { return e.Err }
func (e *HandshakeError) Is(target error) bool { return target == ErrNoTLS && !e.HadTLS }

// FencedError is returned to a sweeper whose epoch is older than the latest one of the
// queue.
type FencedError struct{ Seen int64 }

func (e *FencedError) Error() string { return fmt.Sprintf("fenced: epoch %d was seen here", e.Seen) }

// faults maps parts of Redis error replies to errors; the first match wins. After such a reply
// nothing was written, since every script checks first. Only a missing permission can stop a
// script halfway. The match is not by prefix, since miniredis puts the word mid-text.
var faults = []struct {
	word string
	kind error
}{
	{"OOM ", ErrFull},
	{"READONLY", ErrReadOnly}, {"MISCONF", ErrReadOnly}, {"NOREPLICAS", ErrReadOnly},
	{"NOAUTH", ErrRefused}, {"WRONGPASS", ErrRefused}, {"NOPERM", ErrRefused}, {"invalid password", ErrRefused},
	{"AUTH <password> called without", ErrRefused}, {"DENIED", ErrRefused}, {inScript, ErrRefused}, {inScriptNow, ErrRefused}, {"nknown command", ErrRefused},
	{"Unknown Redis command", ErrRefused},
	{"LOADING", ErrBusy}, {"BUSY ", ErrBusy}, {"MASTERDOWN", ErrBusy}, {"TRYAGAIN", ErrBusy}, {"max number of clients", ErrBusy},
	{"WRONGTYPE", ErrWrongType},
	{"DB index is out of range", ErrBadInput}, {"cluster support disabled", ErrBadInput},
	{"MOVED ", ErrCluster}, {"CROSSSLOT", ErrShards}, {"CLUSTERDOWN", ErrCluster},
}

// The texts for an ACL violation inside a script: up to Redis 7.0, and in later versions.
const inScript, inScriptNow = "The user executing the script", "ACL failure in script"

// Explain classifies an error. definite reports that Redis certainly did nothing.
func Explain(err error) (kind error, definite bool) {
	var ended *EndedError
	var op *net.OpError
	var answer redis.Error
	switch {
	case errors.As(err, &ended):
		return nil, !ended.Sent
	case errors.As(err, &answer):
		for _, f := range faults {
			if text := answer.Error(); strings.Contains(text, f.word) {
				return f.kind, !strings.Contains(text, inScript) && !strings.Contains(text, inScriptNow)
			}
		}
		if errors.Is(err, redis.ErrClosed) {
			return ErrClosed, true
		}
		return nil, true
	case errors.As(err, &op) && op.Op == "dial", errors.Is(err, redis.ErrPoolTimeout), errors.Is(err, redis.ErrPoolExhausted),
		errors.Is(err, os.ErrNotExist), errors.Is(err, netio.ErrRefused):
		return ErrUnreachable, true
	case errors.Is(err, redis.ErrClosed):
		return ErrClosed, true
	case errors.Is(err, context.Canceled), errors.Is(err, ErrUnknown) && !network(err):
		return nil, false
	case decided(err):
		return nil, true
	}
	return ErrUnreachable, false // the network, or an answer that cannot be read
}

func network(err error) bool {
	return errors.As(err, new(net.Error)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// ConnectionLost reports that the other side ended the connection before its reply.
func ConnectionLost(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, netio.ErrReset) || errors.Is(err, netio.ErrBroken)
}

// decided reports whether err is one of this package's errors with a known outcome: the reply
// was understood, or nothing was sent.
func decided(err error) bool {
	for _, own := range []error{ErrBadInput, ErrExists, ErrReserved, ErrDuplicate, ErrQueueFull, ErrUnconfirmed, ErrNoJob, ErrNoQueue, ErrWrongState, ErrLockLost,
		ErrFormat, ErrClosed, ErrGone, ErrStale, ErrOvertaken, ErrFull, ErrReadOnly, ErrCluster, ErrRefused, ErrDead, ErrCancelled} {
		if errors.Is(err, own) {
			return true
		}
	}
	return errors.As(err, new(*FencedError)) || errors.As(err, new(*notSentError))
}

// notSentError says that a command was never sent, since a check before it failed.
type notSentError struct{ text string }

func (e *notSentError) Error() string { return ErrUnreachable.Error() + ": " + e.text }
func (*notSentError) Unwrap() error   { return ErrUnreachable }

// NotSent turns the error of a preliminary check into an error of the command, which was
// therefore never sent.
func NotSent(err error) error {
	if op, ok := errors.AsType[*OpError](err); ok {
		err = op.Err
	}
	if _, definite := Explain(err); definite {
		return err
	}
	if errors.Is(err, context.Canceled) { // Redis may be well
		return &EndedError{Why: context.Canceled}
	}
	return &notSentError{strings.TrimPrefix(err.Error(), ErrUnreachable.Error()+": ")}
}

// EndedError means that the caller's context ended before its command was done. Why may wrap a
// network or Redis error, but that belongs to another call.
type EndedError struct {
	Why  error
	Sent bool
}

func (e *EndedError) Error() string { return e.Why.Error() }
func (e *EndedError) Unwrap() error { return e.Why }

// EndOf returns an error that wraps both ctx.Err() and its cause. If the cause is the failure
// of another command, as in an errgroup, only its text is included, so that it is not mistaken
// for a failure of this command.
func EndOf(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	switch {
	case errors.As(cause, new(*OpError)):
		return fmt.Errorf("%w: %v", err, cause)
	case errors.Is(cause, err):
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// UnconfirmedError says that fewer replicas than wanted have stored a batch.
type UnconfirmedError struct {
	Have int
	Why  error // why the replicas could not be counted. It is not wrapped, since the batch is stored
}

func (e *UnconfirmedError) Error() string {
	return fmt.Sprintf("%v: %d replicas have it", ErrUnconfirmed, e.Have)
}
func (*UnconfirmedError) Unwrap() error { return ErrUnconfirmed }

// IsUnknown reports whether the command that returned err may have been applied.
func IsUnknown(err error) bool {
	if err == nil {
		return false
	}
	_, definite := Explain(err)
	return !definite || errors.Is(err, ErrUnknown)
}

// PipelineError returns the first real error of a pipeline. The error of Exec may be
// redis.Nil, which would hide later ones.
func PipelineError(cmds []redis.Cmder, err error) error {
	for _, c := range cmds {
		if e := c.Err(); e != nil && !IsNil(e) {
			return e
		}
	}
	if IsNil(err) {
		return nil
	}
	return err
}

// SendPipeline executes a pipeline and leaves the errors in its commands. go-redis alone does
// not set them when the connection is refused.
func SendPipeline(ctx context.Context, pipe Pipe) {
	cmds, err := pipe.Exec(ctx)
	if err == nil || slices.ContainsFunc(cmds, func(c redis.Cmder) bool { return c.Err() != nil }) {
		return
	}
	for _, c := range cmds {
		c.SetErr(err)
	}
}

// WrapError is Wrap without a queue and a job.
func WrapError(op string, err error) error { return Wrap(op, "", "", err) }

// Wrap returns err as an OpError. errors.Is finds both err and its class, such as ErrBusy.
func Wrap(op, queue, job string, err error) error {
	if err == nil || errors.As(err, new(*OpError)) {
		return err
	}
	if kind, _ := Explain(err); kind != nil && !errors.Is(err, kind) {
		err = fmt.Errorf("%w: %w", kind, err)
	}
	return &OpError{Op: op, Queue: queue, Job: job, Err: err}
}

// causes are the results of Cause, in order of precedence.
var causes = []struct {
	kind error
	word string
}{
	{ErrFull, "full"}, {ErrReadOnly, "read_only"}, {ErrRefused, "refused"}, {ErrBusy, "busy"}, {ErrWrongType, "wrong_type"},
	{ErrCluster, "cluster"}, {ErrClosed, "closed"}, {ErrFormat, "format"}, {ErrQueueFull, "queue_full"},
}

// Cause names the kind of a failed call in one word, from a fixed set, for labels
// and the like: full, read_only, refused, busy, wrong_type, cluster, closed,
// format, queue_full, no_script, unreachable (nothing was sent), no_answer (it may have been
// applied), other; "" where nothing failed. It reads the errors of this package and
// those of go-redis.
func Cause(err error) string {
	if err == nil || IsNil(err) {
		return ""
	}
	if IsNoScript(err) {
		return "no_script"
	}
	kind, definite := Explain(err)
	for _, c := range causes {
		if errors.Is(err, c.kind) || errors.Is(kind, c.kind) {
			return c.word
		}
	}
	switch {
	case !definite:
		return "no_answer"
	case errors.Is(kind, ErrUnreachable), errors.Is(err, ErrUnreachable):
		return "unreachable"
	}
	return "other"
}

type checkKey struct{}

// checking marks calls that probe what Redis allows. Some of them are expected to fail.
func checking(ctx context.Context) context.Context { return context.WithValue(ctx, checkKey{}, true) }

// CauseIn is Cause for a go-redis hook. It returns "" for an error reply to a probe of
// permissions or settings.
func CauseIn(ctx context.Context, err error) string {
	if ctx.Value(checkKey{}) != nil && isAnswer(err) {
		return ""
	}
	return Cause(err)
}
