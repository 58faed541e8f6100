// Package hookserver is an endpoint that receives webhooks and records every call. "kelpie demo" and test/hosts
// kill nodes while they deliver webhooks, and must then know which ones really arrived. They judge by these
// records, and not by what the nodes report. The user of the package chooses each answer, so that a call can be
// slow or fail.
package hookserver

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Call is one arrival of a webhook.
type Call struct {
	ID       string // header Webhook-Id
	URL      string // path and query
	From     string // address of the caller, without the port
	Sum      [sha256.Size]byte
	Start    time.Time
	End      time.Time // zero while the call is open
	Answer   Answer    // as planned
	Answered bool      // the caller was still there for the answer
}

// Answer is how to treat a call.
type Answer struct {
	Status     int
	RetryAfter int           // seconds; 0: no header
	Wait       time.Duration // before the answer
}

// Server records calls. Its methods are safe for concurrent use.
type Server struct {
	// Plan chooses the answer to a call. Done is called when the caller has received that answer, and may be nil.
	// Both run under the server's lock, so they never run at the same time.
	Plan func(*Call) Answer
	Done func(*Call)

	mu    sync.Mutex
	calls []*Call
}

// maxBody is the size of the largest body in bytes.
const maxBody = 1 << 20

// Run serves until ctx ends. Then it ends all requests and closes the listeners.
func (s *Server) Run(ctx context.Context, listeners ...net.Listener) error {
	server := &http.Server{
		Handler:           s,
		ReadHeaderTimeout: time.Minute,
		ErrorLog:          log.New(io.Discard, "", 0), // callers are killed on purpose
		BaseContext:       func(net.Listener) context.Context { return ctx },
	}
	failed := make(chan error, len(listeners))
	var serving sync.WaitGroup
	defer serving.Wait()
	for _, l := range listeners {
		serving.Go(func() { failed <- server.Serve(l) }) // ends with Shutdown or Close
	}
	var err error
	select {
	case err = <-failed:
		err = fmt.Errorf("webhook endpoint: %w", err)
	case <-ctx.Done():
	}
	bounded, stop := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer stop()
	if server.Shutdown(bounded) != nil {
		_ = server.Close()
	}
	return err
}

// ServeHTTP reads a webhook, records it, and answers as planned.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &Call{ID: r.Header.Get("Webhook-Id"), URL: r.URL.RequestURI(), Start: time.Now()}
	c.From, _, _ = net.SplitHostPort(r.RemoteAddr)
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err != nil { // the sender has died, or the body is too large
		return
	}
	c.Sum = sha256.Sum256(body)
	s.mu.Lock()
	a := s.Plan(c)
	c.Answer = a
	s.calls = append(s.calls, c)
	s.mu.Unlock()

	answered := respond(w, r, a)
	end := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	c.End, c.Answered = end, answered
	if answered && s.Done != nil {
		s.Done(c)
	}
}

// respond waits and writes the answer. It reports whether the caller was still connected.
func respond(w http.ResponseWriter, r *http.Request, a Answer) bool {
	select {
	case <-time.After(a.Wait):
	case <-r.Context().Done():
		return false
	}
	if a.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(a.RetryAfter))
	}
	w.WriteHeader(a.Status)
	fmt.Fprintln(w, strings.ToLower(http.StatusText(a.Status))+", as planned") // Flush returns its error
	return http.NewResponseController(w).Flush() == nil && r.Context().Err() == nil
}

// After matches the calls that started after a moment.
func After(moment time.Time) func(*Call) bool {
	return func(c *Call) bool { return c.Start.After(moment) }
}

// Calls returns copies of the calls that match, nearly in the order of their starts.
func (s *Server) Calls(match func(*Call) bool) (found []Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.calls {
		if match(c) {
			found = append(found, *c)
		}
	}
	return found
}

// Locked calls do while no call comes in, so that it can read what Plan and Done
// write.
func (s *Server) Locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}
