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
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// When a call to Redis fails, the caller has two questions. What is wrong: is Redis full, read-only, busy or
// unreachable? And may the command have taken effect? For example, after a refused connection the job is certainly
// not stored, but after a timeout it may be. Explain answers both questions for the errors of go-redis and of the
// network, and Wrap turns such an error into one of the errors in package jobdata, for which callers can test.

// AdviceShards says what to do about ErrShards.
const AdviceShards = "use a redis+cluster:// address; if a managed service refuses that, choose its OSS cluster policy or a database without clustering"

// ErrShards is the ErrCluster for a CROSSSLOT reply. A proxy that hides the cluster can also send that reply.
var ErrShards = fmt.Errorf("Redis keeps the keys in several shards (%s)%w", AdviceShards, jobdata.Silent(jobdata.ErrCluster))

// ErrSentinel means that the address names a Sentinel instead of a Redis server. It is an ErrReadOnly, but
// waiting for a failover does not help.
var ErrSentinel = fmt.Errorf("it is a Sentinel, which needs an address such as redis+sentinel://host:port/MASTER%w", jobdata.Silent(jobdata.ErrReadOnly))

// ErrScriptTime means that the server forbids TIME in scripts. It is an ErrRefused, but granting an ACL
// permission does not help.
var ErrScriptTime = fmt.Errorf("this Redis does not allow TIME in scripts, which Kelpie needs%w", jobdata.Silent(jobdata.ErrRefused))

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
	return jobdata.ErrNoTLS.Error() + ": " + e.Err.Error()
}

func (e *HandshakeError) Unwrap() error        { return e.Err }
func (e *HandshakeError) Is(target error) bool { return target == jobdata.ErrNoTLS && !e.HadTLS }

// FencedError tells a sweeper that another sweeper was elected after it: the queue has seen the higher epoch Seen.
type FencedError struct{ Seen int64 }

func (e *FencedError) Error() string { return fmt.Sprintf("fenced: epoch %d was seen here", e.Seen) }

// faults maps parts of Redis's error replies to Kelpie's errors. The first match wins. After such a reply nothing
// was written, because every script makes its checks before its first write. The exception is a missing permission,
// which can stop a script halfway. A word may stand anywhere in the reply, because miniredis does not put it first.
var faults = []struct {
	word string
	kind error
}{
	{"OOM ", jobdata.ErrFull},
	{"READONLY", jobdata.ErrReadOnly}, {"MISCONF", jobdata.ErrReadOnly}, {"NOREPLICAS", jobdata.ErrReadOnly},
	{"NOAUTH", jobdata.ErrRefused}, {"WRONGPASS", jobdata.ErrRefused}, {"NOPERM", jobdata.ErrRefused}, {"invalid password", jobdata.ErrRefused},
	{"AUTH <password> called without", jobdata.ErrRefused}, {"DENIED", jobdata.ErrRefused}, {inScript, jobdata.ErrRefused}, {inScriptNow, jobdata.ErrRefused}, {"nknown command", jobdata.ErrRefused},
	{"Unknown Redis command", jobdata.ErrRefused},
	{"LOADING", jobdata.ErrBusy}, {"BUSY ", jobdata.ErrBusy}, {"MASTERDOWN", jobdata.ErrBusy}, {"TRYAGAIN", jobdata.ErrBusy}, {"max number of clients", jobdata.ErrBusy},
	{"WRONGTYPE", jobdata.ErrWrongType},
	{"DB index is out of range", jobdata.ErrBadInput}, {"cluster support disabled", jobdata.ErrBadInput},
	{"MOVED ", jobdata.ErrCluster}, {"CROSSSLOT", ErrShards}, {"CLUSTERDOWN", jobdata.ErrCluster},
}

// The texts for an ACL violation inside a script: up to Redis 7.0, and in later versions.
const inScript, inScriptNow = "The user executing the script", "ACL failure in script"

// Explain classifies the error of a call to Redis. kind is the matching error of package jobdata, such as ErrFull
// or ErrUnreachable, or nil if none matches. definite is true if the outcome is known, and false if the command may
// or may not have taken effect.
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
			return jobdata.ErrClosed, true
		}
		return nil, true
	case errors.As(err, &op) && op.Op == "dial", errors.Is(err, redis.ErrPoolTimeout), errors.Is(err, redis.ErrPoolExhausted),
		errors.Is(err, os.ErrNotExist), errors.Is(err, netio.ErrRefused):
		return jobdata.ErrUnreachable, true
	case errors.Is(err, redis.ErrClosed):
		return jobdata.ErrClosed, true
	case errors.Is(err, context.Canceled), errors.Is(err, jobdata.ErrUnknown) && !network(err):
		return nil, false
	case decided(err):
		return nil, true
	}
	return jobdata.ErrUnreachable, false // the network, or an answer that cannot be read
}

func network(err error) bool {
	return errors.As(err, new(net.Error)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// ConnectionLost reports that the other side ended the connection before its reply.
func ConnectionLost(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, netio.ErrReset) || errors.Is(err, netio.ErrBroken)
}

// decided reports whether err is one of Kelpie's own errors that imply a known outcome: either the reply was
// understood, or nothing was sent.
func decided(err error) bool {
	for _, own := range []error{jobdata.ErrBadInput, jobdata.ErrExists, jobdata.ErrReserved, jobdata.ErrDuplicate, jobdata.ErrQueueFull, jobdata.ErrUnconfirmed, jobdata.ErrNoJob, jobdata.ErrNoQueue, jobdata.ErrNoSchedule,
		jobdata.ErrWrongState, jobdata.ErrLockLost, jobdata.ErrFormat, jobdata.ErrClosed, jobdata.ErrGone, jobdata.ErrStale, jobdata.ErrOvertaken, jobdata.ErrFull, jobdata.ErrReadOnly, jobdata.ErrCluster, jobdata.ErrRefused, jobdata.ErrDead, jobdata.ErrCancelled} {
		if errors.Is(err, own) {
			return true
		}
	}
	return errors.As(err, new(*FencedError)) || errors.As(err, new(*notSentError))
}

// notSentError says that a command was never sent, since a check before it failed.
type notSentError struct{ text string }

func (e *notSentError) Error() string { return jobdata.ErrUnreachable.Error() + ": " + e.text }
func (*notSentError) Unwrap() error   { return jobdata.ErrUnreachable }

// NotSent converts the error of a call that had to succeed before a command, such as a check of the format, into an
// error of that command. Even if the outcome of the earlier call is unknown, the result says that the command
// itself has certainly had no effect, because it was never sent.
func NotSent(err error) error {
	if op, ok := errors.AsType[*jobdata.OpError](err); ok {
		err = op.Err
	}
	if _, definite := Explain(err); definite {
		return err
	}
	if errors.Is(err, context.Canceled) { // the caller gave up, so do not report Redis as unreachable
		return &EndedError{Why: context.Canceled}
	}
	return &notSentError{strings.TrimPrefix(err.Error(), jobdata.ErrUnreachable.Error()+": ")}
}

// EndedError means that the caller's context ended before its command was done. Why may wrap an error of the
// network or of Redis, but such an error comes from another call, and says nothing about this command.
type EndedError struct {
	Why  error
	Sent bool // the command was already sent, so it may have taken effect
}

func (e *EndedError) Error() string { return e.Why.Error() }
func (e *EndedError) Unwrap() error { return e.Why }

// EndOf returns an error that wraps both ctx.Err() and its cause. If the cause is the failure
// of another command, as in an errgroup, only its text is included, so that it is not mistaken
// for a failure of this command.
func EndOf(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	switch {
	case errors.As(cause, new(*jobdata.OpError)):
		return fmt.Errorf("%w: %v", err, cause)
	case errors.Is(cause, err):
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// UnconfirmedError says that a batch of jobs is stored, but on fewer replicas than the caller has asked for.
type UnconfirmedError struct {
	Have int   // how many replicas have the batch
	Why  error // why the replicas could not be counted. It is not wrapped, since the batch is stored
}

func (e *UnconfirmedError) Error() string {
	return fmt.Sprintf("%v: %d replicas have it", jobdata.ErrUnconfirmed, e.Have)
}
func (*UnconfirmedError) Unwrap() error { return jobdata.ErrUnconfirmed }

// IsUnknown reports whether the command that returned err may have been applied.
func IsUnknown(err error) bool {
	if err == nil {
		return false
	}
	_, definite := Explain(err)
	return !definite || errors.Is(err, jobdata.ErrUnknown)
}

// PipelineError takes the results of a pipeline's Exec, and returns the first error other than redis.Nil. The error
// of Exec alone is not enough, because a harmless redis.Nil ("no such key") would hide the errors of later
// commands.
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

// SendPipeline executes a pipeline, so that the caller can check the error of each command by itself. If the
// connection is refused, go-redis sets no error in the commands, so SendPipeline does that.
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

// Wrap returns err as a jobdata.OpError that names the operation, the queue and the job. errors.Is then finds both
// err and its class, such as jobdata.ErrBusy. Wrap returns nil for nil, and returns an error that already contains
// an OpError unchanged.
func Wrap(op, queue, job string, err error) error {
	if err == nil || errors.As(err, new(*jobdata.OpError)) {
		return err
	}
	if kind, _ := Explain(err); kind != nil && !errors.Is(err, kind) {
		err = fmt.Errorf("%w: %w", kind, err)
	}
	return &jobdata.OpError{Op: op, Queue: queue, Job: job, Err: err}
}

// causes are the results of Cause, in order of precedence.
var causes = []struct {
	kind error
	word string
}{
	{jobdata.ErrFull, "full"}, {jobdata.ErrReadOnly, "read_only"}, {jobdata.ErrRefused, "refused"}, {jobdata.ErrBusy, "busy"}, {jobdata.ErrWrongType, "wrong_type"},
	{jobdata.ErrCluster, "cluster"}, {jobdata.ErrClosed, "closed"}, {jobdata.ErrFormat, "format"}, {jobdata.ErrQueueFull, "queue_full"},
}

// Cause says in one word why a call has failed, for example as the label of a metric. The words are full,
// read_only, refused, busy, wrong_type, cluster, closed, format, queue_full, no_script, unreachable (nothing was
// sent), no_answer (the command may have taken effect) and other. Cause returns "" if nothing has failed. It
// understands both Kelpie's errors and the errors of go-redis.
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
	case errors.Is(kind, jobdata.ErrUnreachable), errors.Is(err, jobdata.ErrUnreachable):
		return "unreachable"
	}
	return "other"
}

type checkKey struct{}

// checking marks calls that probe what Redis allows. Some of them are expected to fail.
func checking(ctx context.Context) context.Context { return context.WithValue(ctx, checkKey{}, true) }

// CauseIn is Cause for a go-redis hook, which sees every command. It returns "" if Redis has refused a command that
// only probes permissions or settings, because such a refusal is expected.
func CauseIn(ctx context.Context, err error) string {
	if ctx.Value(checkKey{}) != nil && isAnswer(err) {
		return ""
	}
	return Cause(err)
}
