package webhook

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestAJSONAnswerIsTheResult(t *testing.T) {
	t.Parallel()
	s, h := queuetest.New(t), handler(t, Options{})
	h.bodyTimeout = time.Minute
	for _, tt := range []struct {
		await      bool
		body, want string
		lines      int
	}{
		{true, "{ \"n\": 1.0 }\n", "{ \"n\": 1.0 }\n", 0},
		{true, "\ufeff[]", "[]", 0},
		{true, "OK", "", 0},
		{true, strings.Repeat("1", queue.MaxResult+1), "", 1},
		{false, "{}", "", 0},
	} {
		r := receive(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, tt.body) })
		if _, err := Kind.Enqueue(t.Context(), s.Client(), Request{URL: r.URL}, queue.JobOptions{Await: tt.await}); err != nil {
			t.Fatal(err)
		}
		if o := queuetest.Work(t, s, Kind, h.Deliver); o.State != queue.Completed || string(o.Result) != tt.want || len(o.Log) != tt.lines {
			t.Errorf("%.20q: %v, result %q, log %q", tt.body, o, o.Result, o.Log)
		}
	}
}

func TestJSONThatIsTooLargeForAWaitingCallerMakesTheJobDead(t *testing.T) {
	t.Parallel()
	s, h := queuetest.New(t), handler(t, Options{})
	h.bodyTimeout = time.Minute
	r := receive(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `["`+strings.Repeat("x", queue.MaxResult)+`"]`)
	})
	for want, options := range map[queue.State]queue.JobOptions{queue.Dead: {Await: true}, queue.Completed: {Retention: time.Hour}} {
		if _, err := Kind.Enqueue(t.Context(), s.Client(), Request{URL: r.URL}, options); err != nil {
			t.Fatal(err)
		}
		if o := queuetest.Work(t, s, Kind, h.Deliver); o.State != want || !strings.Contains(o.String()+strings.Join(o.Log, ""), "64 KiB") {
			t.Errorf("%v, log %q, want %s", o, o.Log, want)
		}
	}
}
