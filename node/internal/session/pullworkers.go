package session

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	nameEvery  = 100 * time.Millisecond // between two writes of the workers of new leases
	pollsEvery = 10 * time.Second       // between two writes of the last polls
)

// assignSuspect reports whether a worker may get a suspect. Redis decides, because the worker may
// hold one from another node. Until its suspect has ended or advanced, this node claims no further one for it.
func (p *puller) assignSuspect(worker string, c *queue.Claim) bool {
	ctx, cancel := context.WithTimeout(p.handlersCtx, time.Second)
	defer cancel()
	held, assigned, err := breakerstore.Of(p.redis.Data.Store()).AssignSuspect(ctx, worker, c)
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
			lasts, _ = p.redis.Data.Store().IsStillSuspect(ctx, held) // after an error the next assignment decides
			cancel()
		}
	}()
	return assigned
}

// workerNotes is what a puller has yet to store about its workers. Only operators read it, so no
// worker waits for these writes.
type workerNotes struct {
	mu      sync.Mutex
	leases  []namedLease
	naming  bool                 // a goroutine stores leases
	polled  map[string]time.Time // by worker
	savedAt time.Time            // of polled

	asked  map[breakerstore.WorkerKind]time.Time // circuit breakers count the workers of a kind by these
	stored map[breakerstore.WorkerKind]time.Time // when each was last taken
	heldAt time.Time                             // of the last addPresent; only puller.serve uses it
	left   map[string]*departure                 // by worker, until it polls again
}

// departure says that a worker has broken off a poll or has gone silent. It has stopped, or finishes its last jobs.
type departure struct {
	at    time.Time
	kinds []string // that Redis still lists it for
}

type namedLease struct {
	*attempt
	worker string
}

// nameWorkers stores the workers of leases with their jobs. It leaves out leases that end first.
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
			if _, err := p.redis.Data.Store().Report(ctx, p.queue, reports); err != nil && waits.Sleep(p.handlersCtx, time.Second) {
				p.nameWorkers(some...)
			}
			cancel()
			waits.Sleep(p.handlersCtx, nameEvery)
		}
	}()
}

// takeLeases returns the noted leases that are still open. If there are none, the caller must end.
func (n *workerNotes) takeLeases() []namedLease {
	n.mu.Lock()
	defer n.mu.Unlock()
	open := slices.DeleteFunc(n.leases, func(l namedLease) bool { return l.cause() != nil })
	n.leases, n.naming = nil, len(open) > 0
	return open
}

// storePolls writes what is due of the notes about polls. After an error further polls follow.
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

// addLeft notes a departure, so that no job is left to that worker.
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

// takeLeft returns the kinds of the workers that have not polled again in the second after their departure.
func (n *workerNotes) takeLeft(polling func() map[string][]string) (left []breakerstore.WorkerKind) {
	n.mu.Lock()
	hasNone := len(n.left) == 0
	n.mu.Unlock()
	if hasNone {
		return nil
	}
	open := polling() // not under mu: the board calls nameWorkers under its own lock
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

// addKinds notes that a worker takes some kinds, or all. The caller holds mu.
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

// addPresent notes the workers of open polls, and those of open leases: a busy worker does not poll.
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

// takeKinds returns the noted kinds: those of a new worker at once, and the others every pollsEvery.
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

// forgetStored lets the next poll of each worker note its kinds again. Otherwise one failed write
// would hide a healthy worker from the circuit breakers, and a sick one would seem to be alone.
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
