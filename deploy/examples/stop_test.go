package examples

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue"
)

// Like HAProxy by default, the proxy of this test does not pass on that a connection was closed.
func TestAStoppedExampleWorkerReleasesTheJobOfItsLastPoll(t *testing.T) {
	t.Parallel()
	for interpreter, file := range examples {
		t.Run(interpreter, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath(interpreter); err != nil {
				t.Skip(err)
			}
			s := startNode(t, nil)
			target, err := url.Parse(s.url)
			s.must(err)
			var polls atomic.Int64
			stopped, pass := context.WithCancel(t.Context())
			defer pass()
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/lease" {
					polls.Add(1)
					<-stopped.Done()
				}
				if isAfterStop := r.URL.Path != "/v1/lease"; isAfterStop != (r.Header.Get("Kelpie-Leaving") == "true") {
					t.Errorf("%s has Kelpie-Leaving %q", r.URL.Path, r.Header.Get("Kelpie-Leaving"))
				}
				httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r.WithContext(t.Context()))
			}))
			t.Cleanup(proxy.Close)
			s.call("POST", "/v1/queues/texts/jobs", `{"id":"late","kind":"words.count","max_attempts":1,"payload":{"pages":[]}}`)

			if interpreter == "node" { // its event loop may see the answer before the signal
				file = s.withLine(file, `process.on("SIGTERM", () => console.log("got the signal"));`)
			}
			worker := s.startWorkerAt(proxy.URL, interpreter, file, s.token)
			redistest.Eventually(t, "the worker polls", func() bool { return polls.Load() > 0 })
			worker.Term()
			redistest.Eventually(t, "the worker has the signal", func() bool {
				return interpreter != "node" || strings.Contains(worker.LogTail(5), "got the signal")
			})
			pass()

			redistest.Eventually(t, "the worker ends", worker.HasEnded)
			s.must(worker.Err())
			r, err := s.jobs.Job(t.Context(), "texts", "late")
			if said := worker.LogTail(5); err != nil || r.State != queue.Waiting || !strings.Contains(said, "late released") {
				t.Errorf("the job is %q (%v) and the worker says %q, want that it was released", r.State, err, said)
			}
		})
	}
}

// withLine returns the path of a copy of a file with one more line.
func (s *site) withLine(file, line string) string {
	text, err := os.ReadFile(file)
	s.must(err)
	path := filepath.Join(s.TempDir(), file)
	s.must(os.WriteFile(path, append(text, line...), 0o600))
	return path
}
