package conformance

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/queue"
)

// site is what one test has for one language.
type site struct {
	*testing.T
	language language
	cluster  *cluster
	proxy    *proxy
	group    *process.Group // of the drivers
	queue    string
}

var names atomic.Int64

func newName(prefix string) string { return fmt.Sprint(prefix, names.Add(1)) }

func newSite(t *testing.T, c *cluster, l language) *site {
	return &site{T: t, language: l, cluster: c, proxy: newProxy(t, c), group: openGroup(t), queue: newName("queue")}
}

// in returns the same site for another language.
func (s *site) in(l language) *site {
	other := *s
	other.language = l
	return &other
}

func (s *site) check(err error) {
	s.Helper()
	check(s.T, err)
}

func (s *site) eventually(what string, yes func() bool) {
	s.Helper()
	eventually(s.T, what, yes)
}

func encode(v any) string {
	text, _ := json.Marshal(v) // the tests have only plain values
	return string(text)
}

// gate is the name of a file that handlers wait for.
type gate string

func (s *site) newGate() gate { return gate(filepath.Join(s.group.Dir(), newName("gate"))) }
func (s *site) open(g gate)   { s.check(os.WriteFile(string(g), nil, 0o600)) }

// enqueue stores a job from Go, with 3 attempts unless the options say otherwise. The job is kept
// with its errors. The payload is an object, bytes, or nil for none.
func (s *site) enqueue(kind string, payload any, options ...queue.JobOptions) string {
	s.Helper()
	r := queue.Request{Kind: kind}
	if len(options) > 0 {
		r.JobOptions = options[0]
	}
	r.Queue, r.Retention = s.queue, time.Hour
	if bytes, ok := payload.([]byte); ok || payload == nil {
		r.Payload = bytes
	} else {
		r.Payload = []byte(encode(payload))
	}
	id, err := s.cluster.client.Enqueue(s.Context(), r)
	s.check(err)
	return id
}

// enqueueAll stores n equal jobs with one call.
func (s *site) enqueueAll(n int, kind string, payload object, options queue.JobOptions) []string {
	s.Helper()
	return s.store(slices.Repeat([]queue.Request{s.request(kind, payload, options)}, n))
}

func (s *site) request(kind string, payload object, options queue.JobOptions) queue.Request {
	options.Queue, options.Retention = s.queue, time.Hour
	r := queue.Request{Kind: kind, JobOptions: options}
	if payload != nil {
		r.Payload = []byte(encode(payload))
	}
	return r
}

func (s *site) store(requests []queue.Request) (ids []string) {
	s.Helper()
	for _, r := range s.cluster.client.EnqueueMany(s.Context(), requests) {
		s.check(r.Err)
		ids = append(ids, r.ID)
	}
	return ids
}

var oneAttempt = queue.JobOptions{MaxAttempts: 1}

// job reads a job from Redis.
func (s *site) job(id string) queue.Record {
	s.Helper()
	r, err := s.cluster.client.Job(s.Context(), s.queue, id)
	s.check(err)
	return r
}

func (s *site) counts() queue.QueueInfo {
	s.Helper()
	info, err := s.cluster.client.Queue(s.Context(), s.queue)
	s.check(err)
	return info
}

func (s *site) wantEnqueued(n int) {
	s.Helper()
	if got := s.counts().Totals.Enqueued; got != int64(n) {
		s.Errorf("Redis has stored %d jobs, want %d", got, n)
	}
}

func (s *site) cancel(id string) {
	s.Helper()
	_, err := s.cluster.client.Cancel(s.Context(), s.queue, id)
	s.check(err)
}

// awaitState waits until a job has a state. It fails at once if the job ends in another one.
func (s *site) awaitState(id string, want queue.State) (r queue.Record) {
	s.Helper()
	s.eventually(fmt.Sprintf("job %s to be %s", id, want), func() bool {
		if r = s.job(id); r.State != want && !r.FinishedAt.IsZero() {
			s.Fatalf("the %s job %s is %s, want %s: %+v", r.Kind, id, r.State, want, r.Errors)
		}
		return r.State == want
	})
	return r
}

// wantResult waits until a job has completed with this result.
func (s *site) wantResult(id string, want any) queue.Record {
	s.Helper()
	r := s.awaitState(id, queue.Completed)
	if !sameJSON(r.Result, want) {
		s.Errorf("the result of the %s job %s is %.200s, want %.200s", r.Kind, id, r.Result, encode(want))
	}
	return r
}

// wantOneRun waits until a job that returns its fence has completed in its first run.
func (s *site) wantOneRun(w *driver, id string) {
	s.Helper()
	if r := s.wantResult(id, w.await("start", id).Fence); r.ErrorCount > 0 {
		s.Errorf("job %s has errors: %+v", id, r.Errors)
	}
	w.wantEvents(id, "start end")
}

// starts returns the start events of a job in these workers.
func starts(id string, workers ...*driver) (all []line) {
	for _, w := range workers {
		all = append(all, w.events("start", id)...)
	}
	return all
}

// wantUnharmed waits until jobs have completed, each with one start and without an error.
func (s *site) wantUnharmed(ids []string, workers ...*driver) {
	s.Helper()
	for _, id := range ids {
		r := s.awaitState(id, queue.Completed)
		s.eventually("the start of job "+id, func() bool { return len(starts(id, workers...)) > 0 })
		if all := starts(id, workers...); len(all) > 1 || r.ErrorCount > 0 || r.Stalls > 0 {
			s.Errorf("job %s has the starts %v and the errors %+v", id, all, r.Errors)
		}
	}
}

// wantDead waits until a job is dead after so many attempts, and returns its last failure.
func (s *site) wantDead(id string, attempts int) queue.Failure {
	s.Helper()
	r := s.awaitState(id, queue.Dead)
	if r.Attempts != attempts || len(r.Errors) == 0 {
		s.Fatalf("the %s job %s is dead after %d attempts, want %d: %+v", r.Kind, id, r.Attempts, attempts, r.Errors)
	}
	return r.Errors[0]
}

// wantWorking checks that a worker takes and completes another job.
func (s *site) wantWorking() string {
	s.Helper()
	id := s.enqueue("echo", object{"value": secret})
	s.wantResult(id, secret)
	return id
}

// sameJSON compares a JSON text with a value, and numbers by their digits. No text counts as null.
func sameJSON(text []byte, want any) bool {
	decode := func(text string) (v any) {
		d := json.NewDecoder(strings.NewReader(text))
		if d.UseNumber(); text != "" && d.Decode(&v) != nil {
			return text
		}
		return v
	}
	return reflect.DeepEqual(decode(string(text)), decode(encode(want)))
}

// leases returns the leases of a job that the proxy has seen, oldest first.
func (s *site) leases(id string) (some []string) {
	for _, c := range s.proxy.all(routePoll) {
		var jobs []struct{ ID, Lease string }
		_ = json.Unmarshal([]byte(c.answer), &jobs) // other answers have no lease
		for _, j := range jobs {
			if j.ID == id {
				some = append(some, j.Lease)
			}
		}
	}
	return some
}

// lastLease returns the lease under which a job runs. A busy worker may have given earlier ones back.
func (s *site) lastLease(id string) string {
	all := s.leases(id)
	return all[len(all)-1]
}

// poll is the body of a poll.
type poll struct {
	Kinds               []string
	Max, Ahead          int
	Worker, Lease, Wait string
	Durable             bool
}

func (c call) poll() (p poll) {
	_ = json.Unmarshal([]byte(c.body), &p) // the proxy has checked it
	return p
}

// entry is a part of a heartbeat or a settle call.
type entry struct {
	Lease, Outcome string
	Result         json.RawMessage
}

func (c call) entries() (all []entry) {
	_ = json.Unmarshal([]byte(c.body), &all) // the proxy has checked it
	return all
}

// settlement waits until the worker settles a lease.
func (s *site) settlement(lease string) (found entry) {
	s.Helper()
	s.proxy.await("a settle call", routeSettle, func(c call) bool {
		for _, found = range c.entries() {
			if found.Lease == lease {
				return true
			}
		}
		return false
	})
	return found
}

// awaitHeartbeats waits for n further heartbeats of a lease.
func (s *site) awaitHeartbeats(lease string, n int) {
	s.Helper()
	from := time.Now()
	s.eventually("heartbeats", func() bool { return s.heartbeats(lease, from, time.Now()) >= n })
}

// heartbeats counts those of a lease between two times.
func (s *site) heartbeats(lease string, from, to time.Time) (n int) {
	for _, c := range s.proxy.calls(routeHeartbeat, from) {
		if c.at.Before(to) && strings.Contains(c.body, lease) {
			n++
		}
	}
	return n
}
