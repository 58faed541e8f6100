package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Pull workers, such as the Python and TypeScript workers, get their jobs from a node over HTTP. A worker first
// polls for jobs, and receives a lease for each. While a job runs, the worker sends heartbeats to keep the lease.
// At the end it settles the lease, which means that it reports the outcome. If a lease runs out, the attempt counts
// as crashed.
//
// This file only translates these three calls between JSON and package pull, which manages the leases. It refuses
// as little as it can in a settlement, because a refused result makes a finished job run again.

const (
	maxLeases    = 100 // the most leases in one call
	maxSlots     = 1_000_000
	defaultLease = 30 * time.Second
)

type leaseRequest struct {
	Queues []string `json:"queues" minItems:"1" maxItems:"100" doc:"They have equal rank. One answer has jobs of one queue."`
	Kinds  []string `json:"kinds,omitempty" maxItems:"1000" doc:"Default: all kinds."`
	Max    int      `json:"max,omitempty" minimum:"1" maximum:"100" doc:"At most so many jobs. Default 1."`
	Ahead  int      `json:"ahead,omitempty" minimum:"0" maximum:"100" doc:"So many of max will wait for a free slot. They come last in the answer. Release those that have not started after 100 ms."`
	Wait   string   `json:"wait,omitempty" doc:"How long to wait for the first job, up to 1m. Default 0s."`
	Lease  string   `json:"lease,omitempty" doc:"How long the worker may be silent, 1s to 1h. Default 30s."`
	Worker string   `json:"worker,omitempty" maxLength:"100" doc:"The name of the process. A name holds one suspect at a time. Default: that of the token."`

	Suspects *bool `json:"suspects,omitempty" doc:"With false the answer has no suspect. Default true."`
	Durable  bool  `json:"durable,omitempty" doc:"The jobs stay with the worker if this node stops or dies, as long as it sends heartbeats to any node."`

	Once []string `json:"once,omitempty" doc:"The kinds that the worker defines with one attempt. Their jobs get one attempt, unless the enqueue has chosen a number."`
}

type leaseHeartbeat struct {
	Lease    string         `json:"lease"`
	Progress *leaseProgress `json:"progress,omitempty"`
	Log      logLines       `json:"log,omitempty" doc:"New lines. A job keeps the last 20."`
}

// logLines decodes only the last lines of a list, because a job keeps no more than jobdata.MaxLogLines.
type logLines []string

func (l *logLines) UnmarshalJSON(text []byte) error {
	if *l = nil; text[0] == '[' { // bodyCheck has seen only strings
		skip := input.Length(text) - jobdata.MaxLogLines
		for i, line := range input.Elements(text) {
			if i >= skip {
				*l = append(*l, input.Unquote(line))
			}
		}
	}
	return nil
}

type leaseProgress struct {
	Percent float64 `json:"percent,omitempty" doc:"0 to 100. Any other value counts as the nearer of these."`
	Text    string  `json:"text,omitempty"`
}

type leaseSettlement struct {
	Lease   string          `json:"lease"`
	Outcome string          `json:"outcome" enum:"completed,failed,dead,snoozed,released,crashed" doc:"snoozed and released spend no attempt. crashed: the process that ran the job has died; it counts like a lease that runs out."`
	Result  json.RawMessage `json:"result,omitempty" doc:"With completed: any JSON. If it is over 64 KiB, the job is dead."`
	Error   string          `json:"error,omitempty" doc:"With failed, dead and crashed: the cause. With snoozed, the value turn says that the job waits for a turn of a handler of many jobs."`
	After   string          `json:"after,omitempty" doc:"With snoozed, or with failed instead of the backoff: when the job runs again."`

	Signal      string `json:"signal,omitempty" doc:"With snoozed: the job waits for this signal, and after is the timeout. If the name is wrong, the job is dead."`
	Interrupted bool   `json:"interrupted,omitempty" doc:"With released: the handler had started, and its worker stops. The job records that."`

	Add addedJobs `json:"add,omitzero" doc:"With completed: jobs to add to the flow, at most 10,000 and 1 MiB. If one is wrong, the job is dead."`

	HoldGroup string `json:"hold_group,omitempty" doc:"With any outcome: no job of this job's group starts for so long. More than 24h counts as 24h."`
}

type leaseStatus struct {
	Lease  string `json:"lease"`
	Status string `json:"status" enum:"ok,cancelled,lost" doc:"Unless it is ok, stop working on the job."`
}

var exampleLease = pull.Lease{Queue: "mail", ID: "1", Token: "1 node-a"}

func leaseRoutes() []route {
	statuses := answers{200: []leaseStatus{}, 409: []leaseStatus{}}
	example := exampleLease.String()
	return []route{{
		pattern: "POST /v1/lease", id: "lease", summary: "Take jobs as a worker",
		doc: "Answers [] if no job comes in time. If jobs wait all the same, the header Kelpie-Waiting has their number, and Kelpie-Held-By the cause: " +
			"the first that applies of rate (of the queue or a group, or a hold), limit (of the queue), groups (their limit, order or pause), pause (of the queue) " +
			"and kinds (this worker has not named them, or its circuit breaker is open). Kelpie-Other-Kinds has up to 20 waiting kinds that it has not named. " +
			"Settle each job, and send heartbeats until then. A poll creates its queues. " +
			"The header Kelpie-Slots may say how many jobs the worker can run at a time; the list of workers shows it. " +
			"The header Kelpie-Definitions may give the attempts, timeout and backoff that the worker defines for its kinds. " +
			"A poll of one queue kelpie.cron.HOST gets the header Kelpie-Paused, a JSON list of that host's paused lines, which only kelpie cron needs. " +
			"That agent also describes itself in the header Kelpie-Agent. If it repeats a poll at the same node within a minute, with the same Idempotency-Key, it gets the open leases again.",
		roles: needs(access.Work), body: leaseRequest{}, example: `{"queues":["mail"],"max":5}`, answers: answers{200: []leasedJob{}}, serve: lease,
	}, {
		pattern: "POST /v1/lease/heartbeat", id: "heartbeat", summary: "Keep up to 100 leases, and report progress",
		doc:   "The status is 409 if all leases are lost. While the worker stops or pauses, send the header Kelpie-Leaving: true, so that no job waits for it.",
		roles: needs(access.Work), body: []leaseHeartbeat{}, example: `[{"lease":"` + example + `","progress":{"percent":40}}]`, answers: statuses, serve: heartbeat,
		finishesLeases: true,
	}, {
		pattern: "POST /v1/lease/settle", id: "settle", summary: "End up to 100 leases",
		doc: "The status is 409 if all leases are lost. A repeat is safe. At another node it gets lost if the first call has counted. " +
			"A failure after the deadline gets the reason timeout. Released jobs keep their order and go before those of earlier calls, " +
			"so release over 100 jobs in several calls, the newest first. " +
			"If a handler has taken many jobs at once, send their failures with the header Kelpie-Call, a unique ID of up to 64 bytes: they count once for circuit breakers.",
		roles: needs(access.Work), body: []leaseSettlement{}, example: `[{"lease":"` + example + `","outcome":"completed"}]`, answers: statuses, serve: settle,
		finishesLeases: true,
		maxBody:        3 << 20, // enough for the most that one attempt can add, as base64
	}, {
		pattern: "POST /v1/lease/inputs", id: "leaseInputs", summary: "Read the inputs of a leased job of a flow, up to 500 at a time",
		doc:   "After 503, snooze the job. After flow-gone it is dead. 409 says that the lease is lost.",
		roles: needs(access.Work), body: inputsRequest{}, example: `{"lease":"` + example + `"}`, answers: answers{200: inputList{}}, serve: leaseInputs,
		finishesLeases: true,
	}}
}

// durationIn parses a duration within bounds.
func durationIn(least, most time.Duration) func(string) (time.Duration, error) {
	return func(s string) (time.Duration, error) {
		d, err := input.Duration(s)
		if err == nil && (d < least || d > most) {
			err = fmt.Errorf("must be %v to %v", least, most)
		}
		return d, err
	}
}

func (c *call) readLeaseRequest() (r pull.Request, err error) {
	var in leaseRequest
	if err := c.decode(&in); err != nil {
		return r, err
	}
	var wrong faults
	for _, name := range in.Queues {
		if rule := named("queue")(name); rule != nil {
			wrong.check("body", "queues", name, rule)
		} else if err := c.mayUse(name); err != nil {
			return r, err
		}
	}
	for _, kind := range in.Kinds {
		wrong.check("body", "kinds", kind, named("kind")(kind))
	}
	for _, kind := range in.Once {
		wrong.check("body", "once", kind, named("kind")(kind))
	}
	if most := max(in.Max, 1); in.Ahead > most {
		wrong.add("body.ahead", "ahead %d: must be at most max, which is %d", in.Ahead, most)
	}
	r = pull.Request{
		Queues: in.Queues, Kinds: in.Kinds, Max: max(in.Max, 1), Worker: cmp.Or(in.Worker, c.caller.Name), Durable: in.Durable,
		Ahead: in.Ahead, Waiting: &jobrun.HeldBack{},
		NoSuspects: in.Suspects != nil && !*in.Suspects,
		Wait:       parseField(&wrong, "wait", in.Wait, durationIn(0, time.Minute)),
		Silence:    cmp.Or(parseField(&wrong, "lease", in.Lease, durationIn(time.Second, time.Hour)), defaultLease),
	}
	r.Definitions, err = readDefinitions(c.r.Header.Get(definitionsHeader), in)
	if err != nil {
		wrong.add("header."+definitionsHeader, "%s: %v", definitionsHeader, err)
	}
	r.Address, _, _ = net.SplitHostPort(c.r.RemoteAddr)
	// an invalid value is ignored, so that it cannot stop the worker
	if slots, err := strconv.Atoi(c.r.Header.Get("Kelpie-Slots")); err == nil && slots > 0 && slots <= maxSlots {
		r.Slots = slots
	}
	if header := c.r.Header.Get(cronqueue.AgentHeader); header != "" && slices.Equal(r.Queues, []string{cronqueue.Of(cronqueue.HostOfAgent(r.Worker))}) {
		r.Agent = new(cronqueue.ParseDescription(header))
	}
	return r, wrong.err()
}

func lease(c *call) error {
	r, err := c.readLeaseRequest()
	if err != nil {
		return err
	}
	ctx, end := c.whileAllowed(c.ctx)
	defer end()
	var claims []*jobrun.Claim
	var sent []sentJob // used in place of claims for a poll that can be repeated
	if c.isRepeatable(r) {
		sent, err = c.leaseOnce(ctx, r)
	} else {
		claims, err = c.source.Workers.Lease(ctx, r)
	}
	isEmpty := len(claims)+len(sent) == 0
	switch refusal := refusalOf(ctx); {
	case refusal != nil && isEmpty:
		return refusal
	case errors.Is(err, pull.ErrInterrupted):
		c.w.Header().Set("Connection", "close") // a load balancer then picks another node
	case errors.Is(err, pull.ErrDraining):
		c.w.Header().Set("Connection", "close")
		return draining.errorf("%v", err)
	case errors.Is(err, pull.ErrTooManyPolls), errors.Is(err, pull.ErrTooManyQueues):
		return tooMany.errorf("%v", err)
	case err != nil:
		return problemOf(err, false) // the node hands back what it may have claimed
	}
	if isEmpty && r.Waiting.Jobs > 0 {
		c.w.Header().Set("Kelpie-Waiting", strconv.Itoa(r.Waiting.Jobs))
		c.w.Header().Set("Kelpie-Held-By", r.Waiting.HeldBy)
		if kinds := r.Waiting.OtherKinds(r.Kinds); len(kinds) > 0 {
			c.w.Header().Set("Kelpie-Other-Kinds", strings.Join(kinds, ","))
		}
	}
	if len(r.Queues) == 1 && cronqueue.Host(r.Queues[0]) != "" {
		c.w.Header().Set(cronqueue.PausedHeader, c.paused.headerFor(c.ctx, store.Of(c.client), r.Queues[0]))
	}
	if len(sent) > 0 {
		return c.replyList(http.StatusOK, len(sent), func(out []byte, i int) []byte { return append(out, sent[i].json...) })
	}
	now := time.Now()
	return c.replyList(http.StatusOK, len(claims), func(out []byte, i int) []byte { return appendLeased(out, claims[i], now) })
}

// parseLease reads the lease of a call that has only one.
func (c *call) parseLease(text string) (pull.Lease, error) {
	l, err := pull.ParseLease(text)
	if err != nil {
		return l, badField("body.lease", "lease %.120q: %v", text, err)
	}
	return l, c.mayHold(l)
}

// mayHold refuses a lease that cannot belong to the caller. That is a lease in a queue that the caller may not use,
// or a lease that was granted after its token expired.
func (c *call) mayHold(l pull.Lease) error {
	if c.expiry != nil && !l.GrantedAt().Before(c.expiry.LeasedBefore) {
		c.metrics.countToken(nil, c.expiry)
		return refuseExpired(c.expiry)
	}
	return c.mayUse(l.Queue)
}

// readLeases decodes a body that is a list of entries, and returns the parsed lease of each. text extracts the
// lease from an entry.
func readLeases[T any](c *call, body []byte, entries *[]T, text func(T) string) (leases []pull.Lease, err error) {
	if err := c.checkJSON(body); err != nil {
		return nil, err
	}
	if n := input.Length(body); n > maxLeases {
		return nil, badField("body", "%d leases: one call takes at most %d", n, maxLeases)
	}
	if err := c.unmarshal(body, entries); err != nil {
		return nil, err
	}
	var wrong faults
	leases = make([]pull.Lease, len(*entries))
	for i, entry := range *entries {
		l, err := pull.ParseLease(text(entry))
		if err != nil {
			wrong.check(fmt.Sprintf("body[%d]", i), "lease", text(entry), err)
		} else if err := c.mayHold(l); err != nil {
			return nil, err
		}
		leases[i] = l
	}
	return leases, wrong.err()
}

func heartbeat(c *call) error {
	body, err := c.readBody()
	if err != nil {
		return err
	}
	var in []leaseHeartbeat
	leases, err := readLeases(c, body, &in, func(h leaseHeartbeat) string { return h.Lease })
	if err != nil {
		return err
	}
	beats, isLeaving := make([]pull.Heartbeat, len(in)), c.r.Header.Get("Kelpie-Leaving") == "true"
	for i, h := range in {
		beats[i] = pull.Heartbeat{Lease: leases[i], Progress: (*jobdata.Progress)(h.Progress), Log: h.Log, IsLeaving: isLeaving}
	}
	acks, err := c.source.Workers.Heartbeat(c.ctx, beats)
	return c.replyStatuses(func(i int) pull.Lease { return leases[i] }, acks, err)
}

const maxCallID = 64 // only so many bytes of the header Kelpie-Call are used

func settle(c *call) error {
	body, err := c.readBody()
	if err != nil {
		return err
	}
	all := c.plainCompletions(string(body))
	if all == nil {
		if all, err = c.readSettlements(body); err != nil {
			return err
		}
		call := c.r.Header.Get("Kelpie-Call")
		call = strings.Clone(call[:min(len(call), maxCallID)])
		for i := range all {
			all[i].Call = call
		}
	}
	acks, err := c.source.Workers.Settle(c.ctx, all)
	return c.replyStatuses(func(i int) pull.Lease { return all[i].Lease }, acks, err)
}

// plainCompletions is a fast path for the most common body of a settlement: only completions, without results and
// without white space. It returns nil for any other body, and for a body that may have to be refused. The caller
// then uses the general parser.
func (c *call) plainCompletions(body string) []pull.Settlement {
	const before, after = `{"lease":"`, `","outcome":"completed"}`
	list, hasStart := strings.CutPrefix(body, "["+before)
	list, hasEnd := strings.CutSuffix(list, after+"]")
	count := strings.Count(list, after) + 1
	if !hasStart || !hasEnd || count > maxLeases || strings.Contains(list, "\n") || strings.Contains(list, "\r") { // base64 skips line ends
		return nil
	}
	all := make([]pull.Settlement, 0, count)
	for text := range strings.SplitSeq(list, after+","+before) {
		l, err := pull.ParseLease(text)
		if err != nil || c.hidden(l.Queue) || c.expiry != nil {
			return nil
		}
		all = append(all, pull.Settlement{Lease: l})
	}
	return all
}

func (c *call) readSettlements(body []byte) ([]pull.Settlement, error) {
	var in []leaseSettlement
	leases, err := readLeases(c, body, &in, func(s leaseSettlement) string { return s.Lease })
	if err != nil {
		return nil, err
	}
	var wrong faults
	all := make([]pull.Settlement, len(in))
	for i, s := range in {
		all[i] = s.parse(&wrong, "body["+strconv.Itoa(i)+"]")
		all[i].Lease = leases[i]
		hasFailed := s.Outcome == "failed" || s.Outcome == "dead"
		all[i].IsExcused = hasFailed && c.expiry != nil
	}
	return all, wrong.err()
}

// snoozeForTurn is the error text with which a pull worker says that it has snoozed a job to wait for a turn,
// because the job's batch handler already runs as many calls as it may. The text travels in the field "error",
// because nodes of 1.9 would refuse a field of its own.
const snoozeForTurn = "turn"

// parse converts a settlement to the form of package pull. It ignores fields that do not belong to the outcome,
// because refusing the call would make the job run again.
func (s leaseSettlement) parse(wrong *faults, at string) (out pull.Settlement) {
	cause := errors.New(cmp.Or(s.Error, "the worker named no error"))
	var after time.Duration
	var err error
	if s.After != "" && s.Outcome == "failed" || s.Outcome == "snoozed" {
		after, err = durationIn(0, jobdata.MaxDelay)(s.After)
		wrong.check(at, "after", s.After, err)
	}
	if s.HoldGroup != "" {
		out.HoldGroup, err = input.Duration(s.HoldGroup)
		wrong.check(at, "hold_group", s.HoldGroup, err)
	}
	switch s.Outcome {
	case "completed":
		if out.Add, out.Err = s.Add.parse(); out.Err == nil {
			out.Result = s.Result
		}
	case "failed":
		if out.Err = cause; s.After != "" {
			out.Err = queue.RetryIn(after, cause)
		}
	case "dead":
		out.Err, out.IsUnreadable = queue.Discard(cause), isUnreadable(s.Error)
	case "snoozed":
		if out.Err = queue.Snooze(after); s.Signal != "" {
			out.Err, out.Waits = jobrun.Wait(s.Signal, after), true
		} else if s.Error == snoozeForTurn {
			out.Err = jobrun.SnoozeForTurn(after)
		}
	case "crashed":
		out.Crash = cause
	default:
		out.Release, out.Interrupted = true, s.Interrupted
	}
	return out
}

// isUnreadable recognizes the errors that the Python and TypeScript workers send for a payload that they cannot
// decode. It goes by the text, because nodes of 1.9 would refuse a separate field.
func isUnreadable(text string) bool {
	return strings.HasPrefix(text, "BadPayload: ") || strings.HasPrefix(text, "DecodeError: the payload does not fit task ")
}

var leaseStatuses = map[store.Ack]string{store.AckSettled: "ok", store.AckCancelled: "cancelled", store.AckStale: "lost"}

// replyStatuses answers with a list of leaseStatus.
func (c *call) replyStatuses(leaseAt func(int) pull.Lease, acks []store.Ack, err error) error {
	if err != nil {
		return problemOf(err, false) // whatever Redis did, the worker repeats the call
	}
	status := http.StatusOK
	if len(acks) > 0 && !slices.ContainsFunc(acks, func(ack store.Ack) bool { return ack != store.AckStale }) {
		status = http.StatusConflict
	}
	return c.replyList(status, len(acks), func(out []byte, i int) []byte {
		out = leaseAt(i).AppendTo(append(out, `{"lease":"`...))
		out = appendString(append(out, `","status":`...), leaseStatuses[acks[i]])
		return append(out, '}')
	})
}
