package webhook

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestMain(m *testing.M) {
	// Nothing listens there: whoever used a proxy would fail everywhere.
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy"} {
		os.Setenv(name, "http://127.0.0.1:1")
	}
	goleak.VerifyTestMain(m)
}

var loopback = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}

// seen is a request as a receiver got it.
type seen struct {
	method, uri, host string
	header            http.Header
	body              []byte
	length            int64
	chunked           bool
}

// receiver is an HTTP server that remembers its requests.
type receiver struct {
	*httptest.Server
	mu  sync.Mutex
	got []seen
}

func receive(t testing.TB, answer http.HandlerFunc) *receiver {
	t.Helper()
	r := &receiver{}
	r.Server = httptest.NewServer(r.record(answer))
	t.Cleanup(r.Close)
	return r
}

func (r *receiver) record(answer http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		r.mu.Lock()
		r.got = append(r.got, seen{req.Method, req.RequestURI, req.Host, req.Header.Clone(), body, req.ContentLength, len(req.TransferEncoding) > 0})
		r.mu.Unlock()
		answer(w, req)
	}
}

func (r *receiver) requests() []seen {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]seen(nil), r.got...)
}

// only returns the single request that arrived.
func (r *receiver) only(t testing.TB) seen {
	t.Helper()
	got := r.requests()
	if len(got) != 1 {
		t.Fatalf("%d requests arrived, want 1", len(got))
	}
	return got[0]
}

func ok(http.ResponseWriter, *http.Request) {}

func status(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
}

// listener accepts connections on an address; untouched proves that there was none.
type listener struct{ net.Listener }

func listen(t testing.TB, addr string) listener {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return listener{l}
}

func (l listener) port() string {
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return port
}

// untouched connects and finds itself first in the line.
func (l listener) untouched(t testing.TB) {
	t.Helper()
	mine, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer mine.Close()
	first, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if first.RemoteAddr().String() != mine.LocalAddr().String() {
		t.Errorf("somebody connected to %v", l.Addr())
	}
}

// try makes one attempt that must be over soon.
func try(t testing.TB, h *Handler, r Request) verdict {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	return h.attempt(ctx, &queue.Info{ID: "job-1"}, r)
}

// Within synctest the clock of the node says 2000. The receiver is outside, where it is
// right, and so is Redis.
func TestReceiverAcceptsASignatureOfANodeWithAWrongClock(t *testing.T) {
	t.Parallel()
	secret := secretOf("a")
	official, err := standardwebhooks.NewWebhook(secret)
	if err != nil {
		t.Fatal(err)
	}
	right := time.Now()
	r := receive(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", right.Add(20*time.Minute).UTC().Format(http.TimeFormat))
		w.Header()["Date"] = nil
		w.WriteHeader(503)
	})
	testkit.Bubble(t, func(t *testing.T) {
		redis := queuetest.New(t, queuetest.Options{Now: func() time.Time { return right }}).Client()
		if _, err := store.Of(redis).Now(t.Context()); err != nil {
			t.Fatal(err)
		}
		job := &jobrun.Claim{Info: queue.Info{ID: "job-1", Attempt: 1, MaxAttempts: 3, Payload: []byte(`{"url":"` + r.URL + `","body":{"order":17}}`)}}
		job.SetClock(store.Of(redis))
		h := handler(t, Options{Secrets: []string{secret}})
		result := job.Settle("n1", queuecontrol.Handler(h.Deliver)(t.Context(), job))
		if result.Delay < 19*time.Minute || result.Delay > 20*time.Minute {
			t.Errorf("%v: waits %v; the receiver asked for 20 min", result.Err, result.Delay)
		}
		h.Close()
	})
	got := r.only(t)
	if err := official.Verify(got.body, got.header); err != nil {
		t.Errorf("%v: it was %s at %d", err, got.header.Get(headerTime), right.Unix())
	}
	got.body[2]++
	if official.Verify(got.body, got.header) == nil {
		t.Error("a forged body is accepted")
	}
}

func TestProxyThatIsNotUsedIsLogged(t *testing.T) {
	t.Parallel()
	log := &strings.Builder{}
	handler(t, Options{Logger: slog.New(slog.NewTextHandler(log, nil))}) // TestMain sets the variables
	for _, want := range []string{"level=WARN", "webhooks do not go through a proxy", "HTTPS_PROXY"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("%q does not say %q", log, want)
		}
	}
}

// delivery is a webhook as the examples of docs/reference/webhook-signatures.md take it.
type delivery struct {
	Secret  string            `json:"secret"`
	Headers map[string]string `json:"headers"` // names in lower case
	Server  map[string]string `json:"server"`  // the same as PHP names them
	Body    []byte            `json:"body"`
}

// signedAt delivers a body to a receiver, and returns what arrived.
func signedAt(t *testing.T, at time.Time, body string, secrets ...string) delivery {
	r := receive(t, ok)
	h := handler(t, Options{Secrets: secrets})
	h.now = func(*queue.Info) time.Time { return at }
	if v := try(t, h, Request{URL: r.URL, BodyText: body}); v.fate != delivered {
		t.Fatal(v.err)
	}
	got := r.only(t)
	d := delivery{Secret: secretOf("a"), Headers: map[string]string{}, Server: map[string]string{}, Body: got.body}
	for _, name := range []string{headerID, headerTime, headerSig} {
		if value := got.header.Get(name); value != "" {
			d.Headers[strings.ToLower(name)] = value
			d.Server["HTTP_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))] = value
		}
	}
	return d
}

func TestExamplesOfTheDocsCheckSignatures(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/webhook-signatures.md")
	if err != nil {
		t.Fatal(err)
	}
	now, body := time.Now(), `{"name": "Zoë", "n": 1.0}`
	forged := signedAt(t, now, body, secretOf("a"))
	forged.Body = bytes.Replace(forged.Body, []byte("1.0"), []byte("9.0"), 1)
	input, err := json.Marshal([]delivery{
		signedAt(t, now, body, secretOf("a")),
		signedAt(t, now, body, secretOf("b"), secretOf("a")), // while the secret changes
		forged,
		signedAt(t, now, body, secretOf("b")),
		signedAt(t, now.Add(-10*time.Minute), body, secretOf("a")),
		signedAt(t, now, body),
	})
	if err != nil {
		t.Fatal(err)
	}
	const want = "yes yes no no no no "
	for _, tt := range []struct{ language, program, after string }{
		{"python", "python3", `
import json, sys
for c in json.load(sys.stdin): print("yes" if verified(c["secret"], c["headers"], base64.b64decode(c["body"])) else "no", end=" ")`},
		{"php", "php", `
foreach (json_decode(stream_get_contents(STDIN), true) as $c) echo verified($c['secret'], $c['server'], base64_decode($c['body'])) ? 'yes ' : 'no ';`},
		{"js", "node", `
for (const c of JSON.parse(require('node:fs').readFileSync(0))) process.stdout.write(verified(c.secret, c.headers, Buffer.from(c.body, 'base64')) ? 'yes ' : 'no ');`},
	} {
		t.Run(tt.language, func(t *testing.T) {
			_, code, found := strings.Cut(string(page), "```"+tt.language+"\n")
			code, _, closed := strings.Cut(code, "```")
			if !found || !closed {
				t.Fatal("docs/reference/webhook-signatures.md has no such example")
			}
			if _, err := exec.LookPath(tt.program); err != nil {
				t.Skip(err)
			}
			file := filepath.Join(t.TempDir(), "check."+tt.language)
			if err := os.WriteFile(file, []byte(code+tt.after), 0o600); err != nil {
				t.Fatal(err)
			}
			cmd := exec.CommandContext(t.Context(), tt.program, file)
			cmd.Stdin = bytes.NewReader(input)
			out, err := cmd.CombinedOutput()
			if err != nil || string(out) != want {
				t.Errorf("%v: %s; want %s", err, out, want)
			}
		})
	}
}

// refusing returns an address at which nobody listens. It is the near end of an open
// connection, so no other listener gets its port.
func refusing(t testing.TB) string {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	conn, err := dialer.Dial("tcp", listen(t, "127.0.0.1:0").Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn.LocalAddr().String()
}
