package api

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// Producers without a connection to Redis enqueue over HTTP, either one job or many jobs in a request. A request
// with many jobs can be of any size, so it is read and stored in chunks. It is not atomic: the answer has a line
// for each job, which says whether that job was stored, and ends with the totals.
//
// The hard part is when to send that answer. A client that streams its jobs wants each line at once. But most
// clients and proxies read nothing until they have sent the whole body, so for them the answer is held back in
// memory.

// newJob exists only for the OpenAPI schema. The body is really parsed by input.KeyedJob.
type newJob struct {
	Kind  string `json:"kind" doc:"Says which handler runs the job."`
	Queue string `json:"queue,omitempty" doc:"Default: the queue of the path or the query, else default."`
	Key   string `json:"idempotency_key,omitempty" doc:"In place of the header Idempotency-Key, for this job alone. Among many jobs it gets the answer of a single enqueue, and its failure stops no other job."`
	payloadFields
}

func (newJob) options() []input.Option { return input.OptionsIn(input.InJob) }

// payloadFields are the payload of a job or a step.
type payloadFields struct {
	Payload       json.RawMessage `json:"payload,omitempty" doc:"Up to 1 MiB. Its bytes are kept."`
	PayloadBase64 []byte          `json:"payload_base64,omitempty" doc:"A payload that is not JSON."`
}

type enqueued struct {
	view.Stored
	Differs bool   `json:"differs,omitempty" doc:"The Idempotency-Key belongs to a job with another payload, group or order. The new job is not stored."`
	Warning string `json:"warning,omitempty" doc:"Why the job will probably fail."`
}

type enqueueTotals struct {
	Stored int    `json:"stored" doc:"Jobs without an error."`
	Failed int    `json:"failed" doc:"0 only if all jobs are stored."`
	Error  string `json:"error,omitempty" doc:"Why the rest of the body was not read. The rest counts as one failed job."`
}

// enqueueReport is the answer for many jobs if the caller wants a single JSON value. It exists for the schema;
// jobStream writes the text in parts.
type enqueueReport struct {
	Jobs []view.Line `json:"jobs"`
	enqueueTotals
}

var traceParam = param{in: "header", name: "traceparent", doc: "W3C trace context. The spans of the job join this trace. An invalid value is ignored."}

func enqueueRoutes() []route {
	return []route{{
		pattern: "POST /v1/queues/{queue}/jobs", id: "enqueue", summary: "Enqueue a job", roles: needs(access.Enqueue), serve: enqueueOne,
		doc: "201: the job is stored. 200: the Idempotency-Key or the unique key belongs to the job with this id. " +
			"422: the Idempotency-Key belongs to a job of another kind. 409: its job was removed. 429 queue-full: the queue is at its capacity. " +
			"A repeat has the header Idempotency-Replayed. The key is ignored for a job with an id, or with on_duplicate replace or update. " +
			"wait_replicas waits up to 1.5 s, and delays the node's other enqueues to this queue.",
		params: []param{keyParam, traceParam}, body: newJob{}, example: `{"kind":"mail.send","payload":{"to":"a@example.org"}}`,
		answers: answers{200: enqueued{}, 201: enqueued{}},
	}, {
		pattern: "POST /v1/jobs", id: "enqueueMany", summary: "Enqueue many jobs", roles: needs(access.Enqueue), serve: enqueueMany,
		doc: "Send one job a line (curl --data-binary @FILE), or a JSON array. The answer has a line for each job, then the totals. " +
			`With "Accept: application/json" it is one value. Check that failed is 0. After a failed job, the later jobs of its strict group fail too. 429 queue-full: each job has met a full queue. ` +
			"If the totals have an error, the rest of the body is not stored. A line with an id and an error may be stored. " +
			"With a Content-Length or through a proxy, the answer begins after the last job. With chunked encoding each line is answered at once. " +
			"A client must read while it sends if it uses chunks, or sends over 100,000 jobs.",
		params: []param{keyParam, traceParam, {in: "query", name: "queue", doc: "The queue of jobs that name none.", check: named("queue")}},
		body:   either{[]newJob{}, media{mediaLines, newJob{}}}, example: `{"queue":"mail","kind":"mail.send","payload":{"to":"a@example.org"}}`,
		answers: answers{200: either{enqueueReport{}, media{mediaLines, either{view.Line{}, enqueueTotals{}}}}},
	}}
}

// traced returns the context of the call, with the span from the header traceparent as its parent span.
func (c *call) traced() context.Context {
	return tracing.WithParent(c.ctx, c.r.Header.Get("Traceparent"))
}

// badJob returns the error response for a job that cannot be parsed.
func badJob(err error) error {
	if all, ok := errors.AsType[input.FieldErrors](err); ok {
		return faults(view.Map(all, func(e input.FieldError) fault { return fault{"body." + e.Field, e.Text} })).err()
	}
	if errors.Is(err, input.ErrLongLine) {
		return err
	}
	return badField("body", "%v", err)
}

func enqueueOne(c *call) error {
	text, err := c.readBody()
	if err != nil {
		return err
	}
	r := queue.Request{JobOptions: queue.JobOptions{Queue: c.queue()}}
	key, err := input.KeyedJob(text, &r)
	if err != nil {
		return badJob(err)
	}
	if r.Queue != c.queue() {
		return badField("body.queue", "queue %q: the path names queue %s", r.Queue, c.queue())
	}
	var warning string
	if err := input.PrepareWebhook(&r); err != nil {
		warning = err.Error()
	}
	if err := c.checkGroup(r.Queue, r.Group); err != nil {
		return err
	}
	o := c.applyKey(&r, key, 0)
	if o.set(c.client.EnqueueMany(c.traced(), []queue.Request{r})[0]); o.err != nil {
		return c.jobProblem(o.ID, uniqueAdvice(&r, o))
	}
	return c.replyStored(o, warning)
}

// locate sets the header Location to the URL of a job or flow, which is path followed by the escaped id.
func (c *call) locate(path, id string) {
	if id = url.PathEscape(id); id == "." || id == ".." {
		id = strings.ReplaceAll(id, ".", "%2E")
	}
	c.w.Header().Set("Location", c.source.BasePath+path+id)
}

const (
	chunkBudget = 4 * input.MaxLine // bytes that one chunk may read; only a line far over the limit needs more

	// maxHeld is how many bytes of the answer are held back until a body of known length has ended.
	maxHeld = 8 << 20
)

// streamMemory holds the buffers of a request with many jobs. A pool passes them on to later requests.
type streamMemory struct {
	body     *bufio.Reader
	items    []input.Item
	requests []queue.Request
	outcomes []outcome
}

var streamMemories = sync.Pool{New: func() any { return &streamMemory{body: bufio.NewReaderSize(nil, input.ReadBuffer)} }}

// jobStream is the state of one request with many jobs.
type jobStream struct {
	upload // its budget is renewed for each chunk
	*streamMemory
	out    bytes.Buffer // lines of the answer that are not sent yet
	media  string       // the media type of the answer
	totals enqueueTotals
	stops  input.Stops
	first  *problem // the error of the first failed job, extended by the faults of later jobs

	unknown bool // a job has failed in a way that may still have stored it
	full    int  // jobs that a full queue has refused

	hasKeys bool     // some job has brought its own idempotency key
	outage  *problem // set if Redis did not answer for such a job in an earlier chunk
}

func enqueueMany(c *call) error {
	if err := c.checkEncoding(); err != nil {
		return err
	}
	s := &jobStream{upload: upload{call: c, resend: "the rest"}, streamMemory: streamMemories.Get().(*streamMemory)}
	s.tooLong = tooLarge.errorf("a line is %v", input.ErrLongLine)
	if c.r.Header.Get(keyHeader) != "" { // the job ids are derived from the key and each job's position
		s.resend = "the whole request again"
	}
	defer s.interruptOnStop()()
	if s.media = mediaLines; c.wantsOneValue() {
		s.media = mediaJSON
		s.out.WriteString(`{"jobs":[`)
	}
	s.body.Reset(s)
	defer func() { s.body.Reset(nil); streamMemories.Put(s.streamMemory) }()
	base := queue.Request{JobOptions: queue.JobOptions{Queue: cmp.Or(c.query.Get("queue"), queue.DefaultQueue)}}
	for jobs := input.NewKeyedJobs(s.body); ; {
		s.budget = chunkBudget
		chunk := jobs.Chunk(base, s.items)
		if s.budget <= 0 {
			chunk.Err = s.tooLong
		}
		if err := s.checkToken(); err != nil {
			return s.end(err)
		}
		if err := cmp.Or(s.store(chunk.Items), chunk.Err); err != nil {
			return s.end(err)
		}
		// A proxy never gets an early answer, because nginx would then stop sending the body, and Caddy would drop
		// lines.
		if full := s.out.Len() > maxHeld; (full || c.r.ContentLength < 0) && !access.IsProxied(c.r) && s.answerEarly() {
			if !c.stream(s.media, s.out.Next(s.out.Len())) {
				return nil
			}
		} else if full {
			return s.end(tooLarge.errorf("too many jobs for one request through a proxy or a middleware; send at most 50,000 at a time"))
		}
	}
}

// store enqueues the valid jobs of a chunk, and adds a line to the answer for each job. It returns an error only
// for a failure of Redis that must end the request.
func (s *jobStream) store(items []input.Item) (failure error) {
	defer clear(items)
	s.items = items
	for len(items) > 0 {
		hasKey := items[0].Key != ""
		n := slices.IndexFunc(items, func(it input.Item) bool { return (it.Key != "") != hasKey })
		if n < 0 {
			n = len(items)
		}
		s.hasKeys = s.hasKeys || hasKey
		failure, items = cmp.Or(failure, s.storeRun(items[:n])), items[n:]
	}
	return failure
}

// storeRun is store for consecutive jobs that either all have their own idempotency key, or all lack it.
func (s *jobStream) storeRun(items []input.Item) (failure error) {
	requests, outcomes := s.requests[:0], s.outcomes[:0]
	defer func() {
		clear(requests)
		clear(outcomes)
		s.requests, s.outcomes = requests, outcomes
	}()
	for i := range items {
		it := &items[i]
		if it.Err != nil {
			it.Err = badJob(it.Err)
			// fail at once, or each chunk would wait for Redis again
		} else if it.Err = s.mayUse(it.Request.Queue); it.Err == nil && s.outage != nil {
			it.Err = s.outage
		} else if it.Err == nil {
			it.Err = s.checkGroup(it.Request.Queue, it.Request.Group)
		}
		if s.stops.Admit(it); it.Err == nil {
			outcomes = append(outcomes, s.applyKey(&it.Request, it.Key, it.Place.N))
			requests = append(requests, it.Request)
		}
	}
	ctx := context.WithoutCancel(s.traced())
	var results []queue.Result
	if items[0].Key != "" {
		results = queuecontrol.Private.EnqueueIndependent(ctx, s.client, requests)
	} else {
		results = s.client.EnqueueMany(ctx, requests)
	}
	for i, res := range results {
		outcomes[i].set(res)
	}
	s.checkRepeats(outcomes)
	s.out.Grow(64 * len(items))
	var line view.Line
	lines, rest := json.NewEncoder(&s.out), outcomes
	for _, it := range items {
		var o outcome
		if it.Err == nil {
			if o, rest = rest[0], rest[1:]; o.differs && it.Key == "" { // most often the caller has sent only a part of its jobs again
				o.refuse(usedKey("another job at this place of a request"))
			}
			it.Err = uniqueAdvice(&it.Request, o)
			s.stops.Sent(&it, o.err)
		}
		line = view.Line{Line: it.Place.Line, Element: it.Place.Element, ID: o.ID, Existed: o.Existed, KeyHeld: o.KeyHeld}
		if it.Key != "" {
			s.describeSingle(&line, it, o)
		}
		if it.Err == nil {
			s.totals.Stored++
		} else if p := s.failed(it, &line); it.Key == "" && (failure == nil && p.Status >= http.StatusInternalServerError || p.Status == outcomeUnknown.status) {
			failure = p
		}
		if s.media == mediaJSON && s.totals.Stored+s.totals.Failed > 1 {
			s.out.WriteByte(',')
		}
		if _ = lines.Encode(&line); s.media == mediaJSON { // into memory
			s.out.Truncate(s.out.Len() - 1) // a caller that reads only the last line still finds the totals
		}
	}
	return failure
}

// describeSingle completes the line of a job that has its own idempotency key, so that it says as much as the
// answer to a single enqueue.
func (s *jobStream) describeSingle(line *view.Line, it input.Item, o outcome) {
	if it.Err == nil {
		if line.Replayed, line.Differs = o.Existed, o.differs; it.Warning != nil {
			line.Warning = it.Warning.Error()
		}
		return
	}
	p := problemOf(it.Err, true)
	if o.ID != "" {
		p = problemOf(s.jobProblemIn(o.queue, o.ID, p), true)
	}
	line.ID, line.State, line.Existed = p.ID, p.State, false
	if p.Type == unavailable.path() && errors.Is(o.err, queue.ErrUnreachable) || p.Type == outcomeUnknown.path() {
		s.outage = unavailable.errorf("Redis did not answer for an earlier job of this request. %s", unavailable.advice)
	}
}

// failed counts a job that was not stored, and adds its problem to its line.
func (s *jobStream) failed(it input.Item, line *view.Line) *problem {
	p, place := problemOf(it.Err, true), it.Place.To(it.Place)
	if line.Error, line.QueueFull, line.StopsGroup = p.Detail, p.Type == queueFull.path(), it.StopsGroup; s.hasKeys {
		line.Status, line.Type = p.Status, p.Type
	}
	if s.totals.Failed++; s.first == nil {
		s.first = &problem{Type: p.Type, Title: p.Title, Status: p.Status, Detail: "no job was stored; " + place + ": " + p.Detail}
	} else if s.first.Type != p.Type { // job-exists must not hide that other jobs are wrong
		s.first.Type, s.first.Title, s.first.Status = badInput.path(), badInput.title, badInput.status
	}
	s.unknown = s.unknown || p.Status == outcomeUnknown.status
	if p.Type == queueFull.path() {
		s.full++
	}
	s.first.Errors.add(place, "%s", p.Detail)
	return p
}

// end finishes the answer with the totals. If the answer has not begun and certainly no job was stored, it returns
// an ordinary error response instead.
//
// In three cases the caller gets the lines even if all jobs have failed. If a job may be stored, the caller needs
// its id. If only some jobs met a full queue, it must tell them from the others. And a job with its own key needs
// an answer of its own.
func (s *jobStream) end(err error) error {
	nothing := s.status == 0 && s.totals.Stored == 0 && !s.unknown && !s.hasKeys
	if err != io.EOF {
		s.skipRest()
		if nothing {
			return err
		}
		s.totals.Failed++
		s.totals.Error = "the rest was not read: " + err.Error()
	}
	if nothing && s.first != nil && (s.full == 0 || s.full == s.totals.Failed) {
		return s.first
	}
	totals, _ := json.Marshal(s.totals) // strings and numbers
	if s.media == mediaJSON {
		totals = append([]byte("],"), totals[1:]...)
	}
	s.out.Write(append(totals, '\n'))
	if s.status == 0 {
		return s.send(http.StatusOK, s.media, s.out.Bytes())
	}
	s.stream(s.media, s.out.Bytes())
	return nil
}
