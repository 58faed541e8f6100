package jobs

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// newTestEnqueue returns a fileEnqueue with the given results, and its two outputs.
func newTestEnqueue(outcome func(n int) error) (b *fileEnqueue, out, errOut *bytes.Buffer) {
	out, errOut = &bytes.Buffer{}, &bytes.Buffer{}
	cmd := NewEnqueue()
	cmd.SetOut(out)
	o := cli.NewOutput(cmd, false)
	n := 0
	s := &connect.Connection{Redis: connect.URL("redis://u:geheim@redis.example:6379")}
	return &fileEnqueue{
		send: func(_ context.Context, requests []queue.Request) []queue.Result {
			results := make([]queue.Result, len(requests))
			for i := range results {
				results[i] = queue.Result{ID: fmt.Sprint("j", n), Err: outcome(n)}
				n++
			}
			return results
		},
		explain: s.Explain, out: o, list: o.Listing(), errOut: errOut,
	}, out, errOut
}

func manyLines(n int) io.Reader {
	return strings.NewReader(strings.Repeat(`{"kind":"echo"}`+"\n", n))
}

func TestBulkStopsAtAFaultOfRedisAndSaysWhere(t *testing.T) {
	after := func(first int, err error) func(int) error {
		return func(n int) error {
			if n < first {
				return nil
			}
			return err
		}
	}
	unknown := &queue.OpError{Op: "enqueue", Queue: "default", Job: "j", Err: fmt.Errorf("%w: %w", queue.ErrUnknown, syscall.ECONNRESET)}
	full := &queue.OpError{Op: "enqueue", Queue: "default", Job: "j", Err: fmt.Errorf("%w: OOM", queue.ErrFull)}
	for name, tt := range map[string]struct {
		outcome      func(int) error
		code         int
		ids          int
		stderr, says string
	}{
		"nothing is stored when Redis is away from the start": {
			after(0, fmt.Errorf("%w: %w", queue.ErrUnreachable, syscall.ECONNREFUSED)), cli.ExitUnreachable, 0,
			"kelpie: lines 1 to 1000: Redis at redis.example:6379 is not reachable: connection refused\n",
			"Redis at redis.example:6379 is not reachable: connection refused; stopped after line 1000 with 0 jobs stored, the rest was not sent",
		},
		"a chunk that was stored makes it done in part": {
			after(1000, full), cli.ExitFailed, 1000,
			"kelpie: lines 1001 to 2000: Redis at redis.example:6379 is out of memory: " + full.Err.Error() + "\n",
			"; 1000 jobs are stored; the 1000 lines named above are not, and after line 2000 the rest was not sent",
		},
		"one stored job is singular": {
			after(1, full), cli.ExitFailed, 1,
			"kelpie: lines 2 to 1000: Redis at redis.example:6379 is out of memory: " + full.Err.Error() + "\n",
			"; 1 job is stored; the 999 lines named above are not",
		},
		"an unknown result is called that": {
			after(1500, unknown), cli.ExitFailed, 1500,
			"kelpie: lines 1501 to 2000: it is not known whether the job was stored: result unknown: connection reset by peer\n",
			"stopped after line 2000 with 1500 jobs stored",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, out, errOut := newTestEnqueue(tt.outcome)
			err := b.run(t.Context(), manyLines(2500))
			if cli.CodeOf(err) != tt.code || !strings.Contains(fmt.Sprint(err), tt.says) {
				t.Errorf("error %q with code %d, want %q with %d", err, cli.CodeOf(err), tt.says, tt.code)
			}
			if hint := cli.HintOf(err); tt.ids > 0 && strings.Contains(hint, "nothing was written") {
				t.Errorf("the hint is %q, although jobs are stored", hint)
			}
			if n := strings.Count(out.String(), "\n"); n != tt.ids {
				t.Errorf("%d ids, want %d", n, tt.ids)
			}
			if errOut.String() != tt.stderr {
				t.Errorf("stderr %q, want %q", errOut, tt.stderr)
			}
			b, out, _ = newTestEnqueue(tt.outcome)
			b.out.JSON = true
			again := b.run(t.Context(), manyLines(2500))
			var lines []view.Line
			if err := json.Unmarshal(out.Bytes(), &lines); err != nil || len(lines) < tt.ids || cli.CodeOf(again) != tt.code {
				t.Errorf("JSON of %d lines: %v; then %v", len(lines), err, again)
			}
		})
	}
}

func TestBulkStoresEachLineAtOnceWhenTheyComeSlowly(t *testing.T) {
	t.Parallel()
	b, out, _ := newTestEnqueue(func(int) error { return nil })
	stored := make(chan int)
	send := b.send
	b.send = func(ctx context.Context, r []queue.Request) []queue.Result {
		if len(r) > 0 {
			stored <- len(r)
		}
		return send(ctx, r)
	}
	r, w := io.Pipe()
	done := make(chan error)
	go func() { done <- b.run(t.Context(), r) }()
	for range 3 {
		fmt.Fprintln(w, `{"kind":"echo"}`)
		if n := <-stored; n != 1 {
			t.Errorf("%d jobs at once, want 1", n)
		}
	}
	w.Close()
	if err := <-done; err != nil || out.String() != "j0\nj1\nj2\n" {
		t.Errorf("error %v, ids %q", err, out)
	}
}

func TestBulkEndsWithItsContextWhileItWaitsForInput(t *testing.T) {
	t.Parallel()
	b, out, _ := newTestEnqueue(func(int) error { return nil })
	r, w := io.Pipe()
	defer w.Close()
	ctx, cancel := context.WithCancelCause(t.Context())
	sent := make(chan struct{})
	send := b.send
	b.send = func(c context.Context, q []queue.Request) []queue.Result {
		defer close(sent)
		return send(c, q)
	}
	done := make(chan error)
	go func() { done <- b.run(ctx, r) }()
	fmt.Fprintln(w, `{"kind":"echo"}`)
	<-sent
	cancel(cli.Interrupted{Signal: syscall.SIGINT})
	err := cli.MarkInterrupted(ctx, <-done)
	if cli.CodeOf(err) != 130 || !strings.Contains(err.Error(), "stopped after line 1 with 1 job stored") || out.String() != "j0\n" {
		t.Errorf("error %v with code %d, ids %q", err, cli.CodeOf(err), out)
	}
}

func utf16(text string) string {
	coded, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	return coded
}

// TestJobsAreReadAsPeopleSaveThem enqueues files and checks the stored kinds and payloads, and the
// messages.
func TestJobsAreReadAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	const notObject = `must be a JSON object such as {"kind":"email.send","payload":{"to":"a@example.com"}}; CSV is not read`
	for name, tt := range map[string]struct{ file, jobs, says string }{
		"an array":               {"[\n  {\"kind\":\"a\",\"payload\":{\"n\":1}},\n  {\"kind\":\"b\"}\n]\n", `a{"n":1} b`, ""},
		"an array on one line":   {`[{"kind":"a","payload":"]}\\\""},{"kind":"b"}]`, `a"]}\\\"" b`, ""},
		"an array over lines":    {"[\r\n  {\r\n    \"kind\": \"a\"\r\n  },\r\n  {\r\n    \"kind\": \"b\"\r\n  },\r\n]", "a b", ""},
		"an empty array":         {"[]\n", "", "no jobs in the test\n"},
		"arrays one a line":      {"[{\"kind\":\"a\"}]\n[{\"kind\":\"b\"}]\n{\"kind\":\"c\"}\n", "a b c", ""},
		"objects over lines":     {"{\n  \"kind\": \"a\",\n  \"payload\": [\n1]\n}\n{\n  \"kind\": \"b\"\n}\n", "a[\n1] b", ""},
		"blank lines":            {"\n{\"kind\":\"a\"}\n\n   \n{\"kind\":\"b\"}\n\n", "a b", ""},
		"only blank lines":       {" \n\n", "", "no jobs in the test\n"},
		"UTF-16":                 {utf16("{\"kind\":\"a\",\"payload\":\"Müller\"}\r\n{\"kind\":\"b\"}\r\n"), `a"Müller" b`, ""},
		"UTF-16 as an array":     {utf16(`[{"kind":"a"}]`), "a", ""},
		"byte-order marks":       {"\xef\xbb\xbf{\"kind\":\"a\"}\r\n\xef\xbb\xbf{\"kind\":\"b\"}", "a b", ""},
		"a mark and an array":    {"\xef\xbb\xbf[{\"kind\":\"a\"}]", "a", ""},
		"numbers as floats":      {`{"kind":"a","priority":7.0,"delay":null,"payload":{"n":1.0}}`, `a{"n":1.0}`, ""},
		"null is left out":       {`{"kind":"a","queue":null,"payload":null,"payload_base64":null}`, "anull", ""},
		"half a priority":        {`{"kind":"a","priority":7.5}`, "", "line 1: priority 7.5: must be a whole number\n"},
		"a number as text":       {`{"kind":"a","priority":"7"}`, "", "line 1: priority \"7\": must be a number\n"},
		"Windows-1252":           {"{\"kind\":\"a\",\"payload\":\"M\xfcller\"}", "", "line 1: byte 25 (0xFC) is not UTF-8; save the file as UTF-8\n"},
		"Windows-1252 in lines":  {"[\n{\n\"kind\":\"M\xfcller\"}]", "", "element 1 (line 2): line 3, byte 10 (0xFC) is not UTF-8; save the file as UTF-8\n"},
		"UTF-16 without a mark":  {"{\x00\"\x00}\x00", "", "line 1: is UTF-16 without a byte-order mark; save the file as UTF-8\n"},
		"carriage returns alone": {"{\"kind\":\"a\"}\r{\"kind\":\"b\"}\r", "", "line 1: the lines end with a carriage return alone; save the file with the line ends of Unix or Windows\n"},
		"null beside a payload":  {`{"kind":"a","payload":null,"payload_base64":"YQ=="}`, "aa", ""},
		"CSV":                    {"kind,queue\na,b\n", "", "lines 1 to 2: " + notObject + "\n"},
		"a fault in an element":  {`[{"kind":"a"}, {"kind":b}]`, "a", "element 2 (line 1): broken JSON at byte 24: invalid character 'b' looking for beginning of value\n"},
		"other elements":         {`["kind", 1, {"kind":"a"}]`, "a", "elements 1 to 2 (line 1): " + notObject + "\n"},
		"an array without end":   {"[\n{\"kind\":\"a\"},\n", "a", "element 2 (line 3): the JSON array is incomplete\n"},
		"an element without end": {"[\n{\"kind\":\"a\"},\n{\"kind\":", "a",
			"element 2 (line 3): the JSON object is incomplete\n"},
		"a line that is incomplete": {"{\"kind\":\n{\"kind\":\"a\"}\n", "a", "line 1: the JSON object is incomplete\n"},
		"a long element": {`[{"kind":"` + strings.Repeat("x", input.MaxLine) + `"},{"kind":"a"}]`, "a",
			"element 1 (line 1): " + input.ErrLongLine.Error() + "\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, _, errOut := newTestEnqueue(func(int) error { return nil })
			b.source = "the test"
			send, stored := b.send, []string{}
			b.send = func(ctx context.Context, requests []queue.Request) []queue.Result {
				for _, r := range requests {
					stored = append(stored, r.Kind+string(r.Payload))
				}
				return send(ctx, requests)
			}
			err := b.run(t.Context(), strings.NewReader(tt.file))
			if got := strings.Join(stored, " "); got != tt.jobs {
				t.Errorf("stored %q, want %q", got, tt.jobs)
			}
			if got := strings.TrimPrefix(errOut.String(), "kelpie: "); got != tt.says {
				t.Errorf("said %q, want %q", got, tt.says)
			}
			if bad := strings.Contains(tt.says, ": "); bad != (err != nil) {
				t.Errorf("ended with %v", err)
			}
		})
	}
}

func TestAnArrayIsReadInBoundedMemory(t *testing.T) {
	t.Parallel()
	b, out, _ := newTestEnqueue(func(int) error { return nil })
	largest := 0
	send := b.send
	b.send = func(ctx context.Context, requests []queue.Request) []queue.Result {
		largest = max(largest, len(requests))
		return send(ctx, requests)
	}
	err := b.run(t.Context(), strings.NewReader("["+strings.Repeat(`{"kind":"a"},`, 5000)+"]"))
	if n := strings.Count(out.String(), "\n"); err != nil || n != 5000 || largest > input.ChunkJobs {
		t.Errorf("%d ids with %d jobs at a time: %v", n, largest, err)
	}
}

func TestAgeIsToldInDays(t *testing.T) {
	t.Parallel()
	got := fmt.Sprint(age(324*24*time.Hour+time.Hour), ", ", age(25*time.Hour), ", ", age(90*time.Minute))
	if want := "324 days, 25h0m, 1h30m"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
