package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/node/internal/web"
	"github.com/kelpiehq/kelpie/queue"
)

// Each handler of the API gets a call, which bundles the HTTP request with its caller and a client for Redis. The
// methods here do what all handlers need: check the parameters, read the body within a size limit, and write a
// reply or a stream. So all routes treat bad input in the same way, and a handler only has to return an error.

const (
	mediaJSON    = "application/json"
	mediaLines   = "application/jsonl"
	mediaProblem = "application/problem+json"
	mediaBytes   = "application/octet-stream"
)

// call is one request to the API. If the route needs a role, the handler can rely on this: caller and client are
// set, the parameters are valid, and the caller may use the queue in the path.
type call struct {
	*service
	route   *route
	w       http.ResponseWriter
	r       *http.Request
	ctx     context.Context
	query   url.Values
	caller  *access.Caller
	expiry  *access.ExpiredError // set if the token has expired, which only route.finishesLeases allows
	client  *queue.Client
	movedTo string // the queue to which the call has followed the job of its path
	status  int    // the HTTP status of the answer; 0 until the answer begins
}

func (c *call) queue() string { return c.r.PathValue("queue") }

// param is a parameter in the path, the query or a header.
type param struct {
	in, name, doc string
	check         func(string) error // its error has the form "must be ..."; may be nil
	values        []string           // the allowed values, in place of check
	list          bool               // it takes several values, separated by commas
	repeats       bool               // it may be given several times, and a comma is part of a value
}

func named(what string) func(string) error {
	return func(s string) error { return input.Rule(jobdata.CheckName(what, s)) }
}

func checkID(s string) error { return input.Rule(jobdata.CheckID(s)) }

func checkGroup(s string) error {
	_, err := input.Group(s)
	return err
}

func oneOf[T ~string](values ...T) func(string) error {
	return func(s string) error {
		if !slices.Contains(values, T(s)) {
			return errors.New("must be one of " + join(values, ", "))
		}
		return nil
	}
}

func texts[T ~string](values []T) []string {
	return view.Map(values, func(v T) string { return string(v) })
}

var pathParams = []param{
	{in: "path", name: "queue", doc: "Name of the queue.", check: named("queue")},
	{in: "path", name: "id", doc: "Id of the job or flow, percent-encoded.", check: checkID},
	{in: "path", name: "step", doc: "Name of the step.", check: named("step")},
	{in: "path", name: "group", doc: "Name of the group, percent-encoded. The jobs without a group form the group -.", check: checkGroup},
	{in: "path", name: "node", doc: "Name of the node.", check: named("node")},
	{in: "path", name: "name", doc: "Name of the schedule.", check: named("schedule")},
	{in: "path", name: "app", doc: "Name of the app.", check: named("app")},
	{in: "path", name: "signal", doc: "Name of the signal.", check: named("signal")},
}

func (rt *route) allParams() (all []param) {
	for _, p := range pathParams {
		if strings.Contains(rt.pattern, "{"+p.name+"}") {
			all = append(all, p)
		}
	}
	return append(all, rt.params...)
}

func (c *call) checkParams() (err error) {
	if c.query, err = url.ParseQuery(c.r.URL.RawQuery); err != nil {
		return badField("query", "the query cannot be read: %v", err)
	}
	var all faults
	var known []string
	for _, p := range c.route.allParams() {
		values := []string{c.r.PathValue(p.name)}
		if p.in == "query" {
			known, values = append(known, p.name), c.query[p.name]
		}
		if p.values != nil {
			p.check = oneOf(p.values...)
		}
		if p.list {
			values = c.list(p.name)
		} else if len(values) > 1 && !p.repeats {
			all.add("query."+p.name, "%s: give it once", p.name)
		}
		for _, v := range values {
			if p.check != nil && (v != "" || p.list) {
				all.check(p.in, p.name, v, p.check(v))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.query)) {
		if !slices.Contains(known, name) {
			all.add("query."+name, "unknown parameter %.100q: this route takes %s", name, cmp.Or(strings.Join(known, ", "), "none"))
		}
	}
	return all.err()
}

// list returns the values of a query parameter that is repeated or has commas.
func (c *call) list(name string) []string { return split(strings.Join(c.query[name], ",")) }

func split(s string) []string {
	if s == "" {
		return nil
	}
	return view.Map(strings.Split(s, ","), strings.TrimSpace)
}

func (c *call) checkEncoding() error {
	if coding := c.r.Header.Get("Content-Encoding"); coding != "" && coding != "identity" {
		return badField("header.Content-Encoding", "the body is encoded as %.40q; send it without compression", coding)
	}
	return nil
}

// readBody returns the body as UTF-8. For an empty body it returns route.emptyBody. It ignores Content-Type,
// because "curl -d" sets that header wrongly.
func (c *call) readBody() ([]byte, error) {
	if err := c.checkEncoding(); err != nil {
		return nil, err
	}
	most := cmp.Or(c.route.maxBody, input.MaxLine)
	var text []byte
	var err error
	if c.r.ContentLength <= most {
		text, err = readAll(http.MaxBytesReader(c.w, c.r.Body, most), c.r.ContentLength)
	}
	if _, over := errors.AsType[*http.MaxBytesError](err); over || c.r.ContentLength > most {
		return nil, tooLarge.errorf("the body is over the limit of %d bytes; a payload may have %d, and a list can be sent in several calls", most, queue.DefaultMaxPayload)
	}
	if err != nil {
		return nil, unreadable(err)
	}
	text = plaintext.Decode(text)
	if text = bytes.TrimSpace(text); len(text) == 0 {
		text = []byte(cmp.Or(c.route.emptyBody, "{}"))
	}
	return text, nil
}

// trustedLength is the largest Content-Length for which memory is allocated in advance. Otherwise a caller could
// use up memory just by announcing large bodies.
const trustedLength = 32 << 10

// readAll is io.ReadAll with one allocation for a short body of known length.
func readAll(r io.Reader, length int64) ([]byte, error) {
	if length < bytes.MinRead || length > trustedLength {
		return io.ReadAll(r)
	}
	buffer := bytes.NewBuffer(make([]byte, 0, length+bytes.MinRead))
	_, err := buffer.ReadFrom(r)
	return buffer.Bytes(), err
}

// unreadable returns the error response for a body that cannot be read. A failure of the network gets a status of
// its own, because callers do not repeat a request that was refused as invalid.
func unreadable(err error) error {
	if input.Interrupted(err) {
		return interrupted.errorf("the body did not arrive: %v. %s", err, interrupted.advice)
	}
	return badField("body", "the body cannot be read: %v", err)
}

func (c *call) refuseBody() error {
	text, err := c.readBody()
	if err == nil && !slices.Contains([]string{"{}", "[]", "null"}, string(text)) {
		return badField("body", "this route takes no body")
	}
	return err
}

// wantsOneValue reports whether the caller accepts JSON but no JSON lines.
func (c *call) wantsOneValue() bool {
	accepted := view.Map(split(strings.Join(c.r.Header.Values("Accept"), ",")), func(s string) string {
		name, _, _ := mime.ParseMediaType(s) // "" if it is wrong
		return name
	})
	return slices.Contains(accepted, mediaJSON) &&
		!slices.ContainsFunc(accepted, func(name string) bool { return name == mediaLines || strings.HasSuffix(name, "/*") })
}

// encode returns v as JSON with a line end. A json.RawMessage is kept as it is.
func encode(v any) ([]byte, error) {
	if raw, ok := v.(json.RawMessage); ok {
		return raw, nil
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return b.Bytes(), err
}

// reply answers with JSON.
func (c *call) reply(status int, v any) error {
	b, err := encode(v)
	if err != nil {
		return err
	}
	return c.send(status, mediaJSON, b)
}

// listBuffers recycles the buffers of replyList. A buffer larger than maxListBuffer is not kept.
var listBuffers = sync.Pool{New: func() any { return new([]byte) }}

const maxListBuffer = 256 << 10

// replyList answers with a JSON array whose elements appendElement writes. It avoids encoding/json, because it
// serves the frequent calls of pull workers.
func (c *call) replyList(status, length int, appendElement func(out []byte, i int) []byte) error {
	buffer := listBuffers.Get().(*[]byte)
	out := append((*buffer)[:0], '[')
	for i := range length {
		if i > 0 {
			out = append(out, ',')
		}
		out = appendElement(out, i)
	}
	out = append(out, "]\n"...)
	if cap(out) <= maxListBuffer {
		*buffer = out
		defer listBuffers.Put(buffer)
	}
	return c.send(status, mediaJSON, out)
}

// send answers with a complete body. It always returns nil, so that a handler can end with "return c.send(...)".
func (c *call) send(status int, media string, body []byte) error {
	c.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	c.begin(status, media)
	_, _ = c.w.Write(body) // the client may be gone
	return nil
}

// stream sends the next part of an answer at once, and reports whether the client is still there.
func (c *call) stream(media string, part []byte) bool {
	c.w.Header().Set("X-Accel-Buffering", "no")
	c.begin(http.StatusOK, media)
	_, err := c.w.Write(part)
	return err == nil && (!web.CanFlush(c.w) || http.NewResponseController(c.w).Flush() == nil)
}

// begin must precede each write. It renews the write deadline, and sends the status and the headers the first time.
func (c *call) begin(status int, media string) {
	renewDeadline(c.w)
	if c.status == 0 {
		c.status = status
		c.w.Header().Set("Content-Type", media)
		c.w.WriteHeader(status)
	}
}

// renewDeadline restarts the write timeout, so that a call which has waited for long can still answer.
func renewDeadline(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout)) // the write reports a closed connection
}

// untilStop returns a context that ends when the client leaves or the server stops.
func (c *call) untilStop() (context.Context, func()) { return web.UntilStop(c.stopping, c.w, c.r) }

// statusLeft is the status under which the metrics count a request whose client left before the answer. nginx uses
// the same number.
const statusLeft = 499

func (c *call) fail(err error) {
	p := problemOf(err, c.r.Method != http.MethodGet)
	p.write(c.w, c.r)
	if c.status = p.Status; c.ctx.Err() != nil {
		c.status = statusLeft
	} else if p.Status >= http.StatusInternalServerError && p.Type != draining.path() && p.Type != interrupted.path() {
		c.source.Failed(c.route.pattern, p.RequestID, err)
	}
}
