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

// decided reports whether err is one of this package's errors with a known outcome: the reply
// was understood, or nothing was sent.
func decided(err error) bool {
	for _, own := range []error{jobdata.ErrBadInput, jobdata.ErrExists, jobdata.ErrReserved, jobdata.ErrDuplicate, jobdata.ErrQueueFull, jobdata.ErrUnconfirmed, jobdata.ErrNoJob, jobdata.ErrNoQueue, jobdata.ErrWrongState, jobdata.ErrLockLost,
		jobdata.ErrFormat, jobdata.ErrClosed, jobdata.ErrGone, jobdata.ErrStale, jobdata.ErrOvertaken, jobdata.ErrFull, jobdata.ErrReadOnly, jobdata.ErrCluster, jobdata.ErrRefused, jobdata.ErrDead, jobdata.ErrCancelled} {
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

// NotSent turns the error of a preliminary check into an error of the command, which was
// therefore never sent.
func NotSent(err error) error {
	if op, ok := errors.AsType[*jobdata.OpError](err); ok {
		err = op.Err
	}
	if _, definite := Explain(err); definite {
		return err
	}
	if errors.Is(err, context.Canceled) { // Redis may be well
		return &EndedError{Why: context.Canceled}
	}
	return &notSentError{strings.TrimPrefix(err.Error(), jobdata.ErrUnreachable.Error()+": ")}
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
	case errors.As(cause, new(*jobdata.OpError)):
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
	case errors.Is(kind, jobdata.ErrUnreachable), errors.Is(err, jobdata.ErrUnreachable):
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
