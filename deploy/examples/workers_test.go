package examples

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) {
	redistest.SideBySide(8)
	redistest.Main(m)
}

// examples has the file for each interpreter.
var examples = map[string]string{"python3": "worker.py", "php": "worker.php", "node": "worker.js", "ruby": "worker.rb"}

// site is a running node with its API.
type site struct {
	*testing.T
	url, token string
	jobs       *queue.Client
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// startNode starts a node. Without addHandlers it only serves the API.
func startNode(t *testing.T, addHandlers func(*node.Node)) *site {
	s := &site{T: t, token: "klp_" + rand.Text()}
	c := node.Config{
		Redis: redistest.Shared(t).URL(), Prefix: redistest.Prefix(t), Gossip: "off", Log: zerolog.New(testkit.Log(t, "the node")),
		HTTP: "127.0.0.1:0", HTTPTokens: filepath.Join(t.TempDir(), "tokens"),
	}
	if addHandlers == nil {
		c.Workers, addHandlers = node.NoWorkers, func(*node.Node) {}
	}
	s.must(os.WriteFile(c.HTTPTokens, fmt.Appendf(nil, "test enqueue,work,payload * sha256:%x\n", sha256.Sum256([]byte(s.token))), 0o600))
	n, err := node.New(c)
	s.must(err)
	addHandlers(n)
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- n.Run(ctx) }()
	t.Cleanup(func() { stop(); s.must(<-ended) })
	s.jobs, err = queue.New(redistest.Client(t), queue.Options{Prefix: c.Prefix})
	s.must(err)
	t.Cleanup(func() { s.must(s.jobs.Close()) })
	redistest.Eventually(t, "the node registers", func() bool {
		nodes, _ := nodestore.Of(s.jobs).Nodes(ctx)
		for _, info := range nodes {
			s.url = "http://" + info.HTTP
		}
		return s.url != "" && n.Status().Stage == node.Working
	})
	return s
}

// call returns the body of a successful answer.
func (s *site) call(method, path, body string) []byte {
	s.Helper()
	request, err := http.NewRequestWithContext(s.Context(), method, s.url+path, strings.NewReader(body))
	s.must(err)
	request.Header.Set("Authorization", "Bearer "+s.token)
	request.Header.Set("Content-Type", "application/json")
	if path == "/v1/jobs" {
		request.Header.Set("Content-Type", "application/jsonl")
	}
	response, err := http.DefaultClient.Do(request)
	s.must(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	s.must(err)
	if response.StatusCode/100 != 2 {
		s.Fatalf("%s %s %.200s: %s: %s", method, path, body, response.Status, text)
	}
	return text
}

// await waits until the record of a job is as wanted.
func (s *site) await(q, id, what string, wanted func(queue.Record) bool) (r queue.Record) {
	s.Helper()
	redistest.Eventually(s, "job "+id+" "+what, func() bool {
		var err error
		r, err = s.jobs.Job(s.Context(), q, id)
		return err == nil && wanted(r)
	})
	return r
}

func (s *site) awaitState(q, id string, states ...queue.State) queue.Record {
	s.Helper()
	return s.await(q, id, fmt.Sprint("is ", states), func(r queue.Record) bool { return slices.Contains(states, r.State) })
}

// count enqueues a job for the example workers. A page has three words and takes 0.1 s.
func (s *site) count(id string, pages int) {
	s.Helper()
	list, _ := json.Marshal(slices.Repeat([]string{"Grüße aus Köln"}, pages))
	s.call("POST", "/v1/queues/texts/jobs", fmt.Sprintf(`{"id":%q,"kind":"words.count","retention":"1h","payload":{"pages":%s}}`, id, list))
}

// startWorker starts an example. Its first address breaks each connection.
func (s *site) startWorker(interpreter, file, token string) *process.Child {
	broken := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	s.Cleanup(broken.Close)
	return s.startWorkerAt(broken.URL+","+s.url, interpreter, file, token)
}

func (s *site) startWorkerAt(addresses, interpreter, file, token string) *process.Child {
	group, err := process.Open(process.Options{})
	s.must(err)
	s.Cleanup(func() { s.must(group.Close()) })
	path, err := filepath.Abs(file)
	s.must(err)
	worker, err := group.Start(process.Command{
		Name: "worker", Program: interpreter, Args: []string{path},
		Env: []string{"KELPIE_API=" + addresses, "KELPIE_TOKEN=" + token, "no_proxy=127.0.0.1"},
	})
	s.must(err)
	s.Cleanup(func() { s.Log(worker.LogTail(20)) })
	return worker
}

func TestExampleWorkers(t *testing.T) {
	t.Parallel()
	for interpreter, file := range examples {
		t.Run(interpreter, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath(interpreter); err != nil {
				t.Skip(err)
			}
			s := startNode(t, nil)
			worker, stranger := s.startWorker(interpreter, file, s.token), s.startWorker(interpreter, file, "klp_unknown")
			s.checkFailure()
			s.checkCancelAndLoss(worker)

			s.count("last", 25) // it outlasts the first heartbeat
			s.await("texts", "last", "has started", func(r queue.Record) bool { return hasProgress(r) || r.State == queue.Completed })
			worker.Term()
			if r := s.awaitState("texts", "last", queue.Completed); string(bytes.ReplaceAll(r.Result, []byte(" "), nil)) != `{"words":75}` {
				t.Errorf("the result is %s, want 75 words", r.Result)
			}
			redistest.Eventually(t, "the worker ends after SIGTERM", worker.HasEnded)
			s.must(worker.Err())

			redistest.Eventually(t, "the worker with an unknown token ends", stranger.HasEnded)
			if said := stranger.LogTail(5); stranger.Err() == nil || !strings.Contains(said, "token") {
				t.Errorf("with an unknown token the worker ends with %v and says %q", stranger.Err(), said)
			}
		})
	}
}

// Each handler first returns what the code in the payload gives.
func TestNoResultEndsAnExampleWorker(t *testing.T) {
	t.Parallel()
	const tooLarge = "over the limit of 64 KiB"
	for _, tt := range []struct {
		interpreter, file, before, insert string
		errors                            map[string]string // by code
	}{
		{"python3", "worker.py", "    pages, words =", "    if 'code' in job['payload']: return eval(job['payload']['code'])\n", map[string]string{
			`__import__("datetime").date.today()`: "not JSON serializable", `float("nan")`: "Out of range", `"x" * 3_000_000`: tooLarge,
			`progress(float("nan"), "")`: "Out of range", `{}["x" * 3_000_000]`: "KeyError", `sys.exit(3)`: "SystemExit",
		}},
		{"node", "worker.js", "  let words = 0;", "  if (arguments[0].payload.code) return eval(arguments[0].payload.code);\n", map[string]string{
			`({n: 1n})`: "BigInt", `"x".repeat(3e6)`: tooLarge, `throw new Error("x".repeat(3e6))`: "Error: xxx", `throw Object.create(null)`: "null prototype",
		}},
		{"php", "worker.php", "    $pages = ", "    if (isset($job['payload']['code'])) return eval($job['payload']['code']);\n", map[string]string{
			`return NAN;`: "NaN", `return str_repeat("x", 3000000);`: tooLarge, `throw new Exception(str_repeat("\xff", 3000000));`: "Exception",
		}},
		{"ruby", "worker.rb", "  pages = job", "  return eval(job['payload']['code']) if job['payload']['code']\n", map[string]string{
			`Float::NAN`: "NaN", `"x" * 3_000_000`: tooLarge, `raise "\xff" * 3_000_000`: "RuntimeError", `raise NotImplementedError`: "NotImplementedError",
		}},
	} {
		t.Run(tt.interpreter, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath(tt.interpreter); err != nil {
				t.Skip(err)
			}
			s, changed := startNode(t, nil), filepath.Join(t.TempDir(), tt.file)
			text, err := os.ReadFile(tt.file)
			s.must(err)
			s.must(os.WriteFile(changed, []byte(strings.Replace(string(text), tt.before, tt.insert+tt.before, 1)), 0o600))
			s.startWorker(tt.interpreter, changed, s.token)
			for code, want := range tt.errors {
				id := rand.Text()
				s.call("POST", "/v1/queues/texts/jobs", fmt.Sprintf(`{"id":%q,"kind":"words.count","max_attempts":1,"payload":{"code":%q}}`, id, code))
				if r := s.awaitState("texts", id, queue.Dead); r.Stalls > 0 || !strings.Contains(r.Errors[0].Error, want) {
					t.Errorf("%s: the error is %.300q, want %q", code, r.Errors[0].Error, want)
				}
			}
			s.count("next", 1)
			s.awaitState("texts", "next", queue.Completed)
		})
	}
}

func (s *site) checkFailure() {
	s.call("POST", "/v1/queues/texts/jobs", `{"id":"bad","kind":"words.count","max_attempts":1,"payload":{}}`)
	if r := s.awaitState("texts", "bad", queue.Dead); !regexp.MustCompile(`(Key|Type)Error|Exception`).MatchString(fmt.Sprint(r.Errors)) {
		s.Errorf("the dead job does not name the exception: %+v", r)
	}
}

func hasProgress(r queue.Record) bool {
	return r.Progress != nil && strings.HasPrefix(r.Progress.Text, "page ")
}

// checkCancelAndLoss uses jobs that take much longer than the test waits.
func (s *site) checkCancelAndLoss(worker *process.Child) {
	for _, status := range []string{"cancelled", "lost"} {
		id := "to-be-" + status
		s.count(id, 3000)
		s.await("texts", id, "reports progress", hasProgress)
		var err error
		if status == "lost" {
			_, err = s.jobs.Remove(s.Context(), "texts", id, true)
		} else {
			_, err = s.jobs.Cancel(s.Context(), "texts", id)
		}
		s.must(err)
		redistest.Eventually(s, "the worker gives up "+id, func() bool { return strings.Contains(worker.LogTail(5), id+" "+status) })
	}
	s.awaitState("texts", "to-be-cancelled", queue.Cancelled)
}
