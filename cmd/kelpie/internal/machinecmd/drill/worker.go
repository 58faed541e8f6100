package drill

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// During a drill, each of the three machines needs an application that uses it. A worker plays that part on the
// operator's computer: through the HTTP API of one node it enqueues a job every 200 ms, polls for jobs, holds each
// for 2 seconds, and reports it as completed. It records each of these events in the type book, from which the
// verdict is computed.

const (
	name         = "kelpie-drill" // the name of the drill's queue, kind and token
	enqueueEvery = 200 * time.Millisecond
	jobTakes     = 2 * time.Second
	callTimeout  = 15 * time.Second
)

// worker enqueues and runs jobs through the node of one host. The drill stops the worker when it freezes that host,
// as if the worker had run there.
type worker struct {
	host, url, token string
	client           *http.Client
	book             *book

	hasCompleted atomic.Bool
	lastError    atomic.Pointer[string]
}

func newWorker(host, url, token string, b *book, dial func(stderr io.Writer) (net.Conn, error)) *worker {
	w := &worker{host: host, url: url, token: token, book: b}
	w.client = &http.Client{Timeout: callTimeout, Transport: &http.Transport{
		DialContext:         func(context.Context, string, string) (net.Conn, error) { return dial(w) },
		MaxIdleConnsPerHost: 4,
		// SSH has verified the host, and the tunnel ends on that host.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}
	return w
}

// Write receives the standard error of ssh, and keeps it as the last error. It explains a failed tunnel better than
// the error of the HTTP call does.
func (w *worker) Write(p []byte) (int, error) {
	w.lastError.Store(new(strings.TrimSpace(string(p))))
	return len(p), nil
}

// result reports to the node that a job has finished.
type result struct {
	Lease   string `json:"lease"`
	Outcome string `json:"outcome"`
	id      string
	run     int
}

// work enqueues until the channel "enough" is closed, and runs jobs until ctx ends.
func (w *worker) work(ctx context.Context, enough <-chan struct{}) {
	defer w.client.CloseIdleConnections()
	var loops sync.WaitGroup
	defer loops.Wait()
	results := make(chan result, 100) // one call may report at most 100 results
	loops.Go(func() { w.enqueue(ctx, enough) })
	loops.Go(func() { w.settle(ctx, results) })
	for ctx.Err() == nil {
		var jobs []struct{ Lease, Payload string }
		asked := time.Now()
		if !w.call(ctx, "/lease", map[string]any{"queues": []string{name}, "max": 20, "wait": "1s", "worker": name + "-" + w.host}, &jobs) {
			continue
		}
		for _, job := range jobs {
			r := result{job.Lease, "completed", job.Payload, w.book.start(job.Payload, w.host, asked)}
			loops.Go(func() {
				if wait(ctx, jobTakes) {
					select {
					case results <- r:
					case <-ctx.Done():
					}
				}
			})
		}
	}
}

func (w *worker) enqueue(ctx context.Context, enough <-chan struct{}) {
	for wait(ctx, enqueueEvery) {
		select {
		case <-enough:
			return
		default:
		}
		if id := w.book.next(); w.call(ctx, "/queues/"+name+"/jobs", map[string]any{"kind": name, "payload": id}, new(struct{})) {
			w.book.accept(id)
		}
	}
}

// settle sends the results of finished jobs in batches. It repeats a failed call until the call succeeds or ctx
// ends.
func (w *worker) settle(ctx context.Context, results <-chan result) {
	for wait(ctx, enqueueEvery/2) {
		var batch []result
		for range len(results) {
			r := <-results
			w.book.end(r.run)
			batch = append(batch, r)
		}
		var answers []struct{ Status string }
		for batch != nil && !w.call(ctx, "/lease/settle", batch, &answers) {
			if ctx.Err() != nil {
				return
			}
		}
		for i, a := range answers[:min(len(answers), len(batch))] {
			if a.Status == "ok" {
				w.book.answer(batch[i].run)
				w.book.confirm(batch[i].id)
				w.hasCompleted.Store(true)
			}
		}
	}
}

// call posts a request, and reports whether it succeeded. After a failure it waits a moment, so that callers can
// retry in a loop.
func (w *worker) call(ctx context.Context, path string, body, answer any) bool {
	err := w.post(ctx, path, body, answer)
	if err != nil {
		w.lastError.CompareAndSwap(nil, new(err.Error()))
		wait(ctx, enqueueEvery)
	}
	return err == nil
}

func (w *worker) post(ctx context.Context, path string, body, answer any) error {
	text, _ := json.Marshal(body) // it has only plain types
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, w.url+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header = http.Header{"Authorization": {"Bearer " + w.token}, "Content-Type": {"application/json"}, "Accept": {"application/json"}}
	response, err := w.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if text, err = io.ReadAll(response.Body); err != nil {
		return err
	}
	// The status 409 means that all leases of the call are lost. Its body is a normal answer.
	if response.StatusCode >= http.StatusMultipleChoices && response.StatusCode != http.StatusConflict {
		return fmt.Errorf("%s: %s", response.Status, bytes.TrimSpace(text))
	}
	return json.Unmarshal(text, answer)
}

// wait sleeps for d. It returns false if ctx ends first.
func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
