package session

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// Only the node that a pull worker calls knows of that worker, but others need to know of it too. Operators want to
// see which worker runs a job and when each worker last polled. The circuit breakers of all nodes need to know
// which workers take a kind, so that they can compare them, and leave no jobs to a worker that has gone. A puller
// collects these facts in its workerNotes and writes them to Redis in the background, so that no worker waits for
// the writes.

const (
	nameEvery  = 100 * time.Millisecond // between two writes of the workers' names for new leases
	pollsEvery = 10 * time.Second       // between two writes of the times of the last polls
)

// assignSuspect reports whether a worker may get a suspect, which is a job that was running during two crashes. A
// worker may hold only one suspect at a time, and Redis decides, because the worker may have got a suspect from
// another node. This node then claims no further suspect for the worker, until the one that it holds has ended or
// has saved a new value.
func (p *puller) assignSuspect(worker string, c *jobrun.Claim) bool {
	ctx, cancel := context.WithTimeout(p.handlersCtx, time.Second)
	defer cancel()
	held, assigned, err := breakerstore.Of(p.redis.Data).AssignSuspect(ctx, worker, c)
	lift := p.pulls.board.Bar(worker)
	go func() {
		defer lift()
		if err != nil {
			p.redis.Warn("give a suspect to a pull worker", err)
			waits.Sleep(p.handlersCtx, time.Second)
			return
		}
		for began, lasts := time.Now(), true; lasts && waits.Sleep(p.handlersCtx, min(10*time.Millisecond+time.Since(began)/8, time.Second)); {
			ctx, cancel := context.WithTimeout(p.handlersCtx, conns.CallTimeout)
			lasts, _ = store.Of(p.redis.Data).IsStillSuspect(ctx, held) // after an error the next assignment decides
			cancel()
		}
	}()
	return assigned
}

// workerNotes holds the facts about a queue's workers that the puller has not yet written to Redis.
type workerNotes struct {
	mu      sync.Mutex
	leases  []namedLease
	naming  bool                 // a goroutine is writing leases to Redis
	polled  map[string]time.Time // the time of the last poll, by worker
	savedAt time.Time            // when polled was last written

	asked  map[breakerstore.WorkerKind]time.Time // the kinds of each worker, to be written for the circuit breakers
	stored map[breakerstore.WorkerKind]time.Time // when each of them was last taken for writing
	heldAt time.Time                             // the time of the last addPresent; only puller.serve uses it
	left   map[string]*departure                 // by worker, until it polls again
}

// departure records that a worker has broken off a poll or has fallen silent. Such a worker has stopped, or is
// finishing its last jobs.
type departure struct {
	at    time.Time
	kinds []string // the kinds for which Redis still lists the worker
}

type namedLease struct {
	*attempt
	worker string
}

// nameWorkers stores the name of each lease's worker with its job, in the background. It skips leases that end
// before the write.
func (p *puller) nameWorkers(leases ...namedLease) {
	p.notes.mu.Lock()
	defer p.notes.mu.Unlock()
	p.notes.leases = append(p.notes.leases, leases...)
	if p.notes.naming {
		return
	}
	p.notes.naming = true
	go func() {
		for some := p.notes.takeLeases(); len(some) > 0; some = p.notes.takeLeases() {
			reports := make([]store.Report, len(some))
			for i, l := range some {
				reports[i] = store.Report{ID: l.claim.ID, Token: l.claim.Token(), Worker: l.worker}
			}
			ctx, cancel := context.WithTimeout(p.handlersCtx, conns.CallTimeout)
			if _, err := store.Of(p.redis.Data).Report(ctx, p.queue, reports); err != nil && waits.Sleep(p.handlersCtx, time.Second) {
				p.nameWorkers(some...)
			}
			cancel()
			waits.Sleep(p.handlersCtx, nameEvery)
		}
	}()
}

// takeLeases returns the noted leases that are still open. If it returns none, the calling goroutine must end,
// because the next nameWorkers starts a new one.
func (n *workerNotes) takeLeases() []namedLease {
	n.mu.Lock()
	defer n.mu.Unlock()
	open := slices.DeleteFunc(n.leases, func(l namedLease) bool { return l.cause() != nil })
	n.leases, n.naming = nil, len(open) > 0
	return open
}

// storePolls writes the notes about polls that are due. It does not retry after an error, because later polls bring
// the same facts again.
func (p *puller) storePolls(ctx context.Context, s *store.Store) {
	if polled := p.notes.takePolls(); polled != nil {
		_ = breakerstore.Of(s).MarkPolls(ctx, p.queue, polled)
	}
	if time.Since(p.notes.heldAt) >= pollsEvery {
		p.notes.addPresent(p.polls.Workers(), p.jobs.attempts.all())
	}
	if asked := p.notes.takeKinds(); asked != nil && breakerstore.Of(s).MarkWorkerKinds(ctx, p.queue, asked) != nil {
		p.notes.forgetStored()
	}
	if left := p.notes.takeLeft(p.polls.Workers); left != nil {
		_ = breakerstore.Of(s).UnmarkWorkerKinds(ctx, p.queue, left)
	}
}

// addLeft records that a worker has left, so that circuit breakers stop leaving jobs to it.
func (n *workerNotes) addLeft(worker string, kinds []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.left == nil {
		n.left = map[string]*departure{}
	}
	if len(n.left) < pull.MaxPolls {
		n.left[worker] = &departure{time.Now(), append(slices.Clip(kinds), jobdata.AnyKind)}
	}
}

// takeLeft returns the entries to remove from Redis: the kinds of each worker that has not polled again within a
// second of its departure.
func (n *workerNotes) takeLeft(polling func() map[string][]string) (left []breakerstore.WorkerKind) {
	n.mu.Lock()
	hasNone := len(n.left) == 0
	n.mu.Unlock()
	if hasNone {
		return nil
	}
	open := polling() // called without mu, because the board calls nameWorkers under its own lock
	n.mu.Lock()
	defer n.mu.Unlock()
	for worker, d := range n.left {
		if age := time.Since(d.at); open[worker] != nil || age > retireAfter {
			delete(n.left, worker)
		} else if age >= time.Second {
			for _, kind := range d.kinds {
				w := breakerstore.WorkerKind{Worker: worker, Kind: kind}
				left = append(left, w)
				delete(n.stored, w)
			}
			d.kinds = nil
		}
	}
	return left
}

// addKinds records the kinds that a worker takes. An empty list means all kinds. The caller holds mu.
func (n *workerNotes) addKinds(worker string, kinds []string) {
	if len(kinds) == 0 {
		kinds = []string{jobdata.AnyKind}
	}
	for _, kind := range kinds {
		w := breakerstore.WorkerKind{Worker: worker, Kind: kind}
		if time.Since(n.stored[w]) < pollsEvery || len(n.asked) >= pull.MaxPolls {
			continue
		}
		if n.asked == nil {
			n.asked = map[breakerstore.WorkerKind]time.Time{}
		}
		n.asked[w] = time.Now()
	}
}

// addPresent records the kinds of all workers with an open poll or an open lease. Leases count because a busy
// worker does not poll.
func (n *workerNotes) addPresent(polling map[string][]string, running []*attempt) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.heldAt, n.stored = time.Now(), nil
	for worker, kinds := range polling {
		n.addKinds(worker, kinds)
	}
	for _, a := range running {
		if a.worker != "" && n.left[a.worker] == nil {
			n.addKinds(a.worker, a.kinds)
		}
	}
}

// takeKinds returns the kinds to write. The kinds of a new worker are included at once, and the kinds of a known worker
// every pollsEvery.
func (n *workerNotes) takeKinds() (asked map[breakerstore.WorkerKind]time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stored == nil {
		n.stored = map[breakerstore.WorkerKind]time.Time{}
	}
	asked, n.asked = n.asked, nil
	maps.Copy(n.stored, asked)
	return asked
}

// forgetStored is called after a failed write, so that the next poll of each worker records its kinds again.
// Otherwise the circuit breakers would not see a healthy worker for a while, and a failing worker would seem to be
// the only one.
func (n *workerNotes) forgetStored() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stored = nil
}

// addPoll notes that a worker polls now.
func (n *workerNotes) addPoll(worker string, kinds []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.left, worker)
	n.addKinds(worker, kinds)
	if n.polled == nil {
		n.polled = map[string]time.Time{}
	}
	if len(n.polled) < pull.MaxPolls {
		n.polled[worker] = time.Now()
	}
}

// takePolls returns the noted polls if it is time to store them.
func (n *workerNotes) takePolls() (polled map[string]time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.polled) > 0 && time.Since(n.savedAt) >= pollsEvery {
		polled, n.polled, n.savedAt = n.polled, nil, time.Now()
	}
	return polled
}
