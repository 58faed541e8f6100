package soak

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Kelpie's protections, such as circuit breakers, could harm healthy jobs when several problems meet. So one queue
// has three troubles for the whole soak: one of its three workers is sick, one tenant's jobs fail everywhere, and
// jobs of a kind without a worker pile up. Short and long healthy jobs run among them, and each must complete once
// and start in time. Anything else is recorded as a "harm", which fails the run.

const (
	troubledQueue = "soak-troubles"
	troubledKind  = "order"
	sickWorker    = evidence.SickWorker
	sickCrash     = "out of memory"
	sickError     = "no space left on device"

	troubleEvery = 250 * time.Millisecond
	largestPile  = 5000 // jobs without a worker; reached before the judge begins to look for growth
	lastJobsEnd  = 3 * time.Minute
)

// The payloads say what a healthy worker does.
const shortJob, longJob, badJob = `"short"`, `"long"`, `"bad"`

// troubles tracks the healthy jobs of the queue with troubles, and collects the result for the judge.
type troubles struct {
	*Soak
	mu        sync.Mutex
	open      map[string]*healthyJob
	completed map[string]bool // the ids for which a worker's "completed" was accepted
	result    evidence.Troubles
}

type healthyJob struct {
	acceptedAt int64 // when it was enqueued, repaired or moved (history.Now); 0 until then
	hasStarted bool
	saved      int // the last item whose save was confirmed
}

// runTroubles enqueues jobs until the context "starting" ends. Then it waits for the healthy jobs, and removes all
// others.
func (s *Soak) runTroubles(ctx, starting context.Context) (*evidence.Troubles, error) {
	t := &troubles{Soak: s, open: map[string]*healthyJob{}, completed: map[string]bool{}}
	if err := s.API.call(ctx, "PATCH /v1/queues/"+troubledQueue, `{"create":true,"dead_limit":10}`, nil); err != nil {
		return nil, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	var workers, producers sync.WaitGroup
	defer workers.Wait()
	defer fail(nil)
	for i, name := range []string{"first", "second", sickWorker} {
		w := &troubledWorker{troubles: t, name: name, home: i, fail: fail}
		workers.Go(func() { w.work(ctx) })
	}
	workers.Go(func() {
		for history.Sleep(ctx, 2*time.Second) == nil {
			t.look(ctx)
		}
	})
	producers.Go(func() { t.moveQueue(ctx, starting) })
	for n := 0; ctx.Err() == nil && history.Sleep(starting, troubleEvery) == nil; n++ {
		producers.Go(func() { t.produce(ctx, n) })
	}
	producers.Wait()
	for end := time.Now().Add(lastJobsEnd); len(t.openIDs()) > 0 && time.Now().Before(end); {
		if history.Sleep(ctx, time.Second) != nil {
			break
		}
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	for _, id := range t.openIDs() {
		t.harm("job %s has not ended", id)
	}
	err := s.API.call(ctx, "POST /v1/queues/"+troubledQueue+"/unfinished/remove", fmt.Sprintf(`{"expect":%d}`, 2*largestPile), nil)
	return &t.result, errors.Join(err, t.removeLeftOver(ctx, misspeltQueue), t.removeLeftOver(ctx, formerQueue))
}

func (t *troubles) locked(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
}

func (t *troubles) harm(format string, args ...any) {
	t.locked(func() {
		if text := fmt.Sprintf(format, args...); !slices.Contains(t.result.Harms, text) {
			t.result.Harms = append(t.result.Harms, text)
		}
	})
}

// openIDs returns the accepted healthy jobs whose end was not seen yet.
func (t *troubles) openIDs() (ids []string) {
	t.locked(func() {
		ids = slices.DeleteFunc(slices.Sorted(maps.Keys(t.open)), func(id string) bool { return t.open[id].acceptedAt == 0 })
	})
	return ids
}

// produce enqueues the n-th healthy job. The same call adds a failing job every fourth time, and five jobs without
// a worker until the pile is complete.
func (t *troubles) produce(ctx context.Context, n int) {
	request := func(kind, group, payload string) queue.Request {
		return queue.Request{Kind: kind, Payload: []byte(payload), JobOptions: queue.JobOptions{Queue: troubledQueue, Group: group}}
	}
	tenant := fmt.Sprint("tenant-", n%3)
	healthy := request(troubledKind, tenant, shortJob)
	if n%20 == 0 {
		healthy.Payload = []byte(longJob)
	}
	healthy.ID, healthy.Retention = fmt.Sprint("healthy-", n), idsStay
	edit := makeMistake(&healthy, n)
	all := []queue.Request{healthy}
	if n%4 == 0 {
		all = append(all, request(troubledKind, "failing", badJob))
	}
	if n < largestPile/5 {
		all = append(all, slices.Repeat([]queue.Request{request(unservedKind, tenant, "1")}, 5)...)
	}
	j := &healthyJob{}
	t.locked(func() { t.open[healthy.ID] = j })
	if t.Space.EnqueueMany(ctx, all)[0].Err != nil {
		return
	}
	if edit != nil {
		t.repair(ctx, healthy, *edit)
	}
	t.locked(func() { j.acceptedAt = history.Now() })
}

// look reads how the healthy jobs have ended, and which workers the circuit breakers name as failing. Only the sick
// worker may be named. If Redis is away, the rest is left to the next call.
func (t *troubles) look(ctx context.Context) {
	for _, id := range t.openIDs() {
		switch r, err := t.Space.Job(ctx, troubledQueue, id); {
		case errors.Is(err, queue.ErrNoJob):
			t.harm("job %s was accepted, and is gone", id)
		case err != nil:
			return
		case r.FinishedAt.IsZero():
			continue
		case r.State != queue.Completed:
			t.harm("job %s is %s: %+v", id, r.State, r.Errors)
		}
		t.locked(func() {
			delete(t.open, id)
			t.result.Ended++
		})
	}
	nodes, _ := nodestore.Of(t.Space).Nodes(ctx)
	for _, n := range nodes {
		for _, b := range n.Breakers {
			switch {
			case b.Kind != troubledKind || !b.CompletedElsewhere:
			case strings.HasPrefix(b.Worker, sickWorker):
				t.locked(func() { t.result.SickNamed++ })
			default:
				t.harm("the healthy worker %s was named as failing, with the error %q", b.Worker, b.Error)
			}
		}
	}
}

// noteCompletion records an accepted completion, and reports a harm if the job has completed before.
func (t *troubles) noteCompletion(id string) {
	var isSecond bool
	t.locked(func() { isSecond, t.completed[id] = t.completed[id], true })
	if isSecond {
		t.harm("job %s has completed twice", id)
	}
}

// noteStart records how long a healthy job has waited for its first start, if that was a second or more. It leaves
// out a job with a stalled attempt, because that job was held by a lease whose answer got lost.
func (t *troubles) noteStart(ctx context.Context, id string) {
	wait := [2]int64{0, history.Now()}
	t.locked(func() {
		if j := t.open[id]; j != nil && !j.hasStarted {
			j.hasStarted, wait[0] = true, j.acceptedAt
		}
	})
	if wait[0] == 0 || wait[1]-wait[0] < time.Second.Microseconds() {
		return
	}
	if r, err := t.Space.Job(ctx, troubledQueue, id); err == nil && r.Stalls == 0 {
		t.locked(func() { t.result.Waits = append(t.result.Waits, wait) })
	}
}
