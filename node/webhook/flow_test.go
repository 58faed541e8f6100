package webhook

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

var echo = queue.Define[[]byte]("echo")

// inFlow starts a flow. Its jobs of the kind echo run at once, and return their payloads. Then h
// delivers a webhook.
func inFlow(t *testing.T, h *Handler, steps ...flow.Step) queuetest.Outcome {
	t.Helper()
	s := queuetest.New(t)
	if _, err := flow.Start(t.Context(), s.Client(), flow.Flow{Steps: steps}); err != nil {
		t.Fatal(err)
	}
	queuetest.Drain(t, s, queuetest.On(echo, func(_ context.Context, j *queue.Job[[]byte]) error { return j.Result(j.In) }))
	return queuetest.Work(t, s, Kind, h.Deliver)
}

func TestTheBodyHasTheInputsAndIsSigned(t *testing.T) {
	t.Parallel()
	official, err := standardwebhooks.NewWebhook(secretOf("a"))
	if err != nil {
		t.Fatal(err)
	}
	h, ids := handler(t, Options{Secrets: []string{secretOf("a")}}), regexp.MustCompile(`"id":"[^"]*",`)
	for _, tt := range []struct {
		request Request
		results [][]byte
		want    string
	}{
		{Request{}, nil, `{"body":null,"inputs":[]}`},
		{Request{BodyText: "<\n", Headers: map[string]string{"Content-Type": "text/xml"}}, nil, `{"body":"<\n","inputs":[]}`},
		{Request{BodyBase64: []byte{0xff}}, nil, `{"body_base64":"/w==","inputs":[]}`},
		{Request{Body: []byte(`[1.0]`)}, [][]byte{[]byte("7"), {0xff}}, `{"body":[1.0],"inputs":[` +
			`{"step":"a","index":0,"state":"completed","result":7},{"step":"a","index":1,"state":"completed","result_base64":"/w=="}]}`},
	} {
		r := receive(t, ok)
		tt.request.URL = r.URL
		o := inFlow(t, h, flow.Batch("a", echo, tt.results), flow.Job("b", Kind, tt.request).Inputs("a"))
		got := r.only(t)
		if o.State != queue.Completed || ids.ReplaceAllString(string(got.body), "") != tt.want || got.header.Get("Content-Type") != "application/json" {
			t.Errorf("%v: %s %s, want %s", o, got.header.Get("Content-Type"), got.body, tt.want)
		}
		if err := official.Verify(got.body, got.header); err != nil {
			t.Error(err)
		}
	}
}

func TestTooManyInputsMakeAWebhookDead(t *testing.T) {
	t.Parallel()
	r, results := receive(t, ok), slices.Repeat([][]byte{make([]byte, queue.MaxResult)}, 12) // 1 MiB as base64
	o := inFlow(t, handler(t, Options{}), flow.Batch("a", echo, results), flow.Job("b", Kind, Request{URL: r.URL}).Inputs("a"))
	if o.State != queue.Dead || !strings.Contains(o.String(), "over the limit of 1 MiB") || len(r.requests()) > 0 {
		t.Errorf("%v, %d requests", o, len(r.requests()))
	}
}

func TestAStepThatDeclaresNothingIsAPlainWebhook(t *testing.T) {
	t.Parallel()
	r := receive(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"add":7}`) })
	o := inFlow(t, handler(t, Options{}), flow.Job("a", Kind, Request{URL: r.URL, BodyText: "hi"}))
	if o.State != queue.Completed || string(o.Result) != `{"add":7}` || string(r.only(t).body) != "hi" {
		t.Errorf("%v, result %s", o, o.Result)
	}
}

// rawAnswer sends an answer from its status on, and closes the connection.
func rawAnswer(answer string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = io.WriteString(conn, "HTTP/1.1 "+answer)
			_ = conn.Close()
		}
	}
}

func TestAStepWhoseJSONIsCutOffIsTriedAgain(t *testing.T) {
	t.Parallel()
	const head = "200 OK\r\nContent-Type: application/json\r\n"
	h := handler(t, Options{})
	for answer, want := range map[string]string{
		head + "Content-Length: 7\r\n\r\n" + `{"n":1}`:                      `completed {"n":1} <nil>`,
		head + "\r\n" + `{"n":1}`:                                           `completed {"n":1} <nil>`,
		head + "\r\n" + `{"n"`:                                              `delayed  while reading the answer: it is cut off or not JSON`,
		head + "Content-Length: 0\r\n\r\n":                                  `completed  <nil>`,
		head + "Content-Length: 7\r\n\r\n" + `{"n"`:                         `delayed  while reading the answer: unexpected EOF`,
		head + "Transfer-Encoding: chunked\r\n\r\n1\r\n1\r\n":               `delayed  while reading the answer: unexpected EOF`,
		"200 OK\r\nContent-Type: text/html\r\nContent-Length: 7\r\n\r\n<p>": `completed  <nil>`,
	} {
		o := inFlow(t, h, flow.Job("a", Kind, Request{URL: receive(t, rawAnswer(answer)).URL}))
		if got := fmt.Sprintf("%s %s %v", o.State, o.Result, o.Err); !strings.HasPrefix(got, want) {
			t.Errorf("%q: %s, want %s", answer, got, want)
		}
	}
}

func TestAnAnswerAddsJobs(t *testing.T) {
	t.Parallel()
	const job, unsized = `{"step":"b","payload":[1, 2]}`, "200 OK\r\n\r\n"
	sized := func(body string) string {
		return fmt.Sprintf("200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	}
	h := handler(t, Options{})
	for answer, want := range map[string]string{
		sized("\ufeff" + `{"n":1.0,"add":[` + job + `]}`):          `completed [{b [1, 2]}] {"n":1.0} <nil>`,
		unsized + `{"add":[{"step":"b","payload_base64":"aGk="}]}`: `completed [{b hi}] {} <nil>`,
		sized(`{"add":null}`):    `completed [] {} <nil>`,
		sized(`17`):              `completed [] 17 <nil>`,
		sized(""):                `completed []  <nil>`,
		"204 No Content\r\n\r\n": `completed []  <nil>`,
		"500 Oops\r\n\r\n" + `{"add":[` + job + `]}`:                `delayed []  answer 500`,
		"200 OK\r\nContent-Length: 9\r\n\r\n{}":                     `delayed []  while reading the answer: unexpected EOF`,
		"200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n":   `delayed []  while reading the answer: unexpected EOF`,
		unsized + `{"add":[` + job:                                  `delayed []  while reading the answer: it is cut off or not JSON`,
		unsized:                                                     `delayed []  while reading the answer: it is cut off or not JSON`,
		sized(`Warning: line 3 {"add":[]}`):                         `delayed []  while reading the answer: it is cut off or not JSON`,
		sized(`{"add":` + job + `}`):                                `dead []  add of the answer: must be an array`,
		sized(`{"add":[` + job + `,{"step":"b","kind":"x"}]}`):      `dead [{b [1, 2]}]  add[1] of the answer: unknown field "kind"`,
		sized(`{"add":[{"step":"c"}]}`):                             `dead []  add[0] of the answer: `,
		sized(strings.Repeat(" ", maxAnswerWithAdd) + `{"add":[]}`): `dead []  the answer is over the limit of 4 MiB`,
	} {
		r := receive(t, rawAnswer(answer))
		o := inFlow(t, h, flow.Job("a", Kind, Request{URL: r.URL}).AddsTo("b"), flow.Batch("b", echo, nil).After("a"))
		if got := fmt.Sprintf("%s %s %s %v", o.State, o.Added, o.Result, o.Err); !strings.HasPrefix(got, want) {
			t.Errorf("%.80q: %s, want %s", answer, got, want)
		}
	}
}

func TestAnAnswerThatAStepReadsIsNeverDropped(t *testing.T) {
	t.Parallel()
	h, large := handler(t, Options{}), `{"rows":"`+strings.Repeat("x", 70_000)+`"}`
	answer := func(contentType, body string, missing int) string {
		return fmt.Sprintf("200 OK\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s", contentType, len(body)+missing, body)
	}
	const tooLarge = "dead  the webhook was delivered, but its answer is over the limit of 64 KiB"
	for _, tt := range []struct {
		answer, read, unread string
		addsTo               []string
	}{
		{answer("application/json", large, 0), tooLarge, "completed  <nil>", nil},
		{answer("application/json", large, 0), tooLarge, "completed  <nil>", []string{"a"}},
		{answer("text/plain", large, 0), tooLarge, "completed  <nil>", nil},
		{answer("text/csv", "1,2", 0), "completed 1,2 <nil>", "completed  <nil>", nil},
		{answer("application/json", "Notice: {}", 0), "completed Notice: {} <nil>", "completed  <nil>", nil},
		{answer("text/plain", "[1,", 2), "delayed  while reading the answer: unexpected EOF", "completed  <nil>", nil},
		{"200 OK\r\n\r\n[1,", "delayed  while reading the answer: it is cut off", "completed  <nil>", nil},
		{"200 OK\r\n\r\nOK", "completed OK <nil>", "completed  <nil>", nil},
	} {
		first := flow.Job("a", Kind, Request{URL: receive(t, rawAnswer(tt.answer)).URL}).AddsTo(tt.addsTo...)
		next := flow.Job("b", echo, nil)
		for _, c := range []struct {
			next flow.Step
			want string
		}{{next.Inputs("a"), tt.read}, {next.After("a"), tt.unread}} {
			o := inFlow(t, h, first, c.next)
			if got := fmt.Sprintf("%s %s %v", o.State, o.Result, o.Err); !strings.HasPrefix(got, c.want) {
				t.Errorf("%.80q: %.200s, want %s", tt.answer, got, c.want)
			}
		}
	}
}
