package api

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// Every error of the API is sent as JSON in the form of RFC 9457, which calls it a "problem". (That is not the same
// as the problems that "kelpie top" reports.) A client must be able to decide from it whether to repeat the call.
// So each error is mapped to one of a fixed list of types, whose advice says what to do. The most important
// distinction is between 503, after which the call can be repeated, and 504, after which it may already have taken
// effect.

// problem is the body of an error response. It is also a Go error, so that handlers can return it.
type problem struct {
	Type      string      `json:"type" doc:"Path of a page that explains the problem, without the base path. Programs compare it."`
	Title     string      `json:"title"`
	Status    int         `json:"status"`
	Detail    string      `json:"detail" doc:"A sentence for people."`
	Errors    faults      `json:"errors,omitempty" doc:"The fields that are wrong, 20 at most."`
	ID        string      `json:"id,omitempty" doc:"The job or flow that exists, or that may have been stored. Or the job that a signal or a read of output did not find."`
	State     queue.State `json:"state,omitempty" doc:"The present state of that job."`
	RequestID string      `json:"request_id" doc:"From the header X-Request-Id, or random."`
}

func (p *problem) Error() string { return p.Detail }

func (p *problem) write(w http.ResponseWriter, r *http.Request) {
	if p.RequestID = r.Header.Get("X-Request-Id"); jobdata.CheckID(p.RequestID) != nil {
		p.RequestID = rand.Text()
	}
	switch p.Status {
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", `Bearer realm="kelpie"`)
	case http.StatusTooManyRequests:
		w.Header().Set("Retry-After", "1")
	case http.StatusServiceUnavailable:
		w.Header().Set("Retry-After", "2")
	}
	w.Header().Set("Content-Type", mediaProblem)
	renewDeadline(w)
	w.WriteHeader(p.Status)
	b, _ := encode(p) // strings and numbers
	_, _ = w.Write(b) // the client may be gone
}

// problemType is a class of problems. Its title and advice also make up its page under /problems/.
type problemType struct {
	status              int
	name, title, advice string
}

func (t problemType) path() string { return "/problems/" + t.name }

func (t problemType) errorf(format string, args ...any) *problem {
	return &problem{Type: t.path(), Title: t.title, Status: t.status, Detail: fmt.Sprintf(format, args...)}
}

var (
	badUser        = problemType{400, "bad-user", "The name of the user is wrong", "Nothing was changed. The proxy of the single sign-on must send the header Kelpie-User once, with 1 to 200 printable characters."}
	unauthorized   = problemType{401, "unauthorized", "No valid token", `Send "Authorization: Bearer klp_...". "kelpie token new" makes a token; its line must be in the token file of every node.`}
	forbidden      = problemType{403, "forbidden", "Not allowed", "The token lacks a role or a queue. No role contains another one, apart from retry in operate. Change its line in the token file; nodes need no restart."}
	plainHTTP      = problemType{403, "plain-http", "The request needs TLS", `Use https:// in the address. On three machines, set KELPIE_API and KELPIE_CA as "kelpie machines apply" prints them.`}
	apiOff         = problemType{404, "api-off", "The API is off", `Make a token with "kelpie token new" and put its line into the file of --http-tokens. Or use --http-open, for this machine only.`}
	noNode         = problemType{404, "no-node", "This call needs a node", "Send the calls of pull workers to the HTTP address of a node."}
	notFound       = problemType{404, "not-found", "Not found", `Check the name. A completed job is kept only if it has "await": true or a retention. A queue exists from its first job on.`}
	flowGone       = problemType{404, "flow-gone", "The flow is gone", "The flow of the leased job was deleted, so the job has no inputs. Settle it as dead."}
	wrongMethod    = problemType{405, "wrong-method", "Wrong method", "The header Allow lists the methods of this path."}
	jobExists      = problemType{409, "job-exists", "The job exists", "Nothing was stored. If you repeated a call, the first one succeeded. An id is taken while its job is open, dead, or kept by its own retention or await, and for at least 10 minutes after the end."}
	flowExists     = problemType{409, "flow-exists", "The flow exists", "Nothing was started. If you repeated a call, the first one succeeded. An id is taken until its flow is deleted."}
	signalExists   = problemType{409, "signal-exists", "The signal has an outcome", "Nothing was stored. Another signal with this name came first, or the wait has timed out."}
	wrongState     = problemType{409, "wrong-state", "Not possible in this state", "Nothing was changed. Read the job, flow, queue or schedule again."}
	countChanged   = problemType{409, "count-changed", "More jobs match than expected", `Nothing was changed. Count again without "expect", and send the new number if it is right.`}
	tooLarge       = problemType{413, "too-large", "Too large", "Store large data elsewhere and send its key. POST /v1/jobs takes any number of jobs."}
	badInput       = problemType{422, "bad-input", "The request is wrong", `Nothing was changed. "errors" names the wrong fields, and /docs lists the right ones.`}
	tooMany        = problemType{429, "too-many-requests", "Too many requests", "Nothing was changed. Repeat the call after Retry-After seconds, or at another node."}
	queueFull      = problemType{429, "queue-full", "The queue is full", `The job is not stored. Repeat the call after Retry-After seconds, slow down, or raise the capacity with "kelpie queues limit".`}
	internal       = problemType{500, "internal", "Internal error", `Run "kelpie doctor", and read the log of the node.`}
	redisRefused   = problemType{500, "redis-refused", "Redis refused the node", `The Redis user of the node lacks a right. "kelpie doctor" prints the command that grants it.`}
	unavailable    = problemType{503, "unavailable", "Redis is not available", `Repeat the call in a few seconds. If the problem stays, run "kelpie doctor".`}
	redisFull      = problemType{503, "redis-full", "Redis is out of memory", "Repeat the call when jobs have ended. Or remove jobs, or raise maxmemory. On three machines, nearly full disks cause this too."}
	draining       = problemType{503, "draining", "The node drains", "Send new requests to another node."}
	interrupted    = problemType{503, "interrupted", "The request was interrupted", "Send the whole request again."}
	outcomeUnknown = problemType{504, "outcome-unknown", "The outcome is unknown", "Redis may have applied the call. Repeat it with the same id or Idempotency-Key."}
	unconfirmed    = problemType{504, "unconfirmed", "Too few replicas have the job", "The job is stored, but a failover can lose it. A repeat with the same Idempotency-Key only asks the replicas again."}

	problemTypes = []problemType{
		badUser, unauthorized, forbidden, apiOff, noNode, notFound, flowGone, wrongMethod, jobExists, flowExists, wrongState, countChanged, tooLarge, badInput, tooMany,
		queueFull, internal, redisRefused, unavailable, redisFull, draining, interrupted, outcomeUnknown, unconfirmed, signalExists, plainHTTP,
	}
)

// causes maps errors to problems. The first match counts.
var causes = []struct {
	problemType
	errs []error
}{
	{outcomeUnknown, []error{queue.ErrUnknown}},
	{unconfirmed, []error{queue.ErrUnconfirmed}},
	{tooLarge, []error{queue.ErrTooLarge, input.ErrLongLine}},
	{badInput, []error{queue.ErrBadInput}},
	{notFound, []error{queue.ErrNoJob, queue.ErrNoQueue, queue.ErrNoSchedule}},
	{flowExists, []error{jobdata.ErrFlowExists}},
	{jobExists, []error{queue.ErrExists}},
	{wrongState, []error{queue.ErrWrongState, queue.ErrReserved, queue.ErrDuplicate}},
	{queueFull, []error{queue.ErrQueueFull}},
	{redisFull, []error{queue.ErrFull}},
	{redisRefused, []error{queue.ErrRefused}},
	{unavailable, []error{
		queue.ErrUnreachable, queue.ErrBusy, queue.ErrReadOnly, queue.ErrClosed, jobdata.ErrStale, jobdata.ErrOvertaken, jobdata.ErrLockLost, queue.ErrCluster,
	}},
}

// problemOf converts an error to a problem. writes says that the call may have changed something. A failure of
// Redis can then become outcomeUnknown instead of unavailable.
func problemOf(err error, writes bool) *problem {
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	t := internal
	for _, cause := range causes {
		if slices.ContainsFunc(cause.errs, func(e error) bool { return errors.Is(err, e) }) {
			t = cause.problemType
			break
		}
	}
	if t == unavailable && writes && queue.IsUnknown(err) {
		t = outcomeUnknown
	}
	if t.status >= http.StatusInternalServerError {
		return t.errorf("%s. %s", strings.TrimSuffix(err.Error(), "."), t.advice)
	}
	return t.errorf("%v", err)
}

// fault is one wrong part of a request.
type fault struct {
	Location string `json:"location" doc:"Such as body.priority or query.state."`
	Message  string `json:"message"`
}

type faults []fault

const maxFaults = 20

func (f faults) full() bool { return len(f) >= maxFaults }

func (f *faults) add(location, format string, args ...any) {
	if !f.full() {
		*f = append(*f, fault{location, fmt.Sprintf(format, args...)})
	}
}

// check records that a value breaks a rule. It does nothing if rule is nil.
func (f *faults) check(in, name, value string, rule error) {
	if rule != nil {
		f.add(in+"."+name, "%s %.120q: %v", name, value, rule)
	}
}

// parseField parses an optional field of the body. If the value is invalid, it adds a fault to f.
func parseField[T any](f *faults, name, value string, parse func(string) (T, error)) (v T) {
	if value != "" {
		var err error
		v, err = parse(value)
		f.check("body", name, value, err)
	}
	return v
}

// err returns the problem with all faults, or nil.
func (f faults) err() error {
	if len(f) == 0 {
		return nil
	}
	p := badInput.errorf("%s", strings.Join(view.Map(f, func(one fault) string { return one.Message }), "; "))
	p.Errors = f
	return p
}

func badField(location, format string, args ...any) error {
	return faults{{location, fmt.Sprintf(format, args...)}}.err()
}
