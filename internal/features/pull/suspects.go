package pull

import (
	"slices"
	"sync"

	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// A suspect is a job that was running during two crashes, and may be their cause. A pull worker usually runs
// several jobs at once, so its crash alone does not show which job is to blame. The code here helps to find out. It
// keeps a worker that holds a suspect from getting a second one, and it records whether a job had its worker to
// itself.

// Bar keeps suspects away from the polls of a worker, until the returned function is called.
func (b *Board) Bar(worker string) (lift func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.barred == nil {
		b.barred = map[string]int{}
	}
	b.barred[worker]++
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.barred[worker]--; b.barred[worker] == 0 {
			delete(b.barred, worker)
		}
	}
}

// chooseTaker picks the poll that gets a suspect, if any may. The caller holds mu.
func (o *Offer) chooseTaker() {
	o.Suspects = jobrun.Room{All: 1}
	at := slices.IndexFunc(o.polls, func(p *poll) bool { return !p.NoSuspects && p.slots() > 0 && o.queue.board.barred[p.Worker] == 0 })
	if at >= 0 {
		o.taker, o.Taker, o.Suspects.Free = o.polls[at], o.polls[at].Worker, 1
	}
}

// leaseCount counts the leases of one worker, since it last had none.
type leaseCount struct{ open, begun int }

// Track notes that a worker holds a job, until the returned function is called. That function reports whether the
// worker has held another job at any time meanwhile, in which case a crash cannot be charged to this job. Further
// calls repeat that answer. A board knows only the leases of its own node.
func (b *Board) Track(worker string) (end func() (shared bool)) {
	b.leasesMu.Lock()
	defer b.leasesMu.Unlock()
	if b.leases == nil {
		b.leases = map[string]leaseCount{}
	}
	first := leaseCount{b.leases[worker].open + 1, b.leases[worker].begun + 1}
	b.leases[worker] = first
	return sync.OnceValue(func() bool {
		b.leasesMu.Lock()
		defer b.leasesMu.Unlock()
		last := b.leases[worker]
		b.leases[worker] = leaseCount{last.open - 1, last.begun}
		if last.open == 1 {
			delete(b.leases, worker)
		}
		return first.open > 1 || last.begun > first.begun
	})
}
