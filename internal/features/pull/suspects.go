package pull

import (
	"slices"
	"sync"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Bar gives the polls of a worker no suspect until lift is called.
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
	o.Suspects = store.Room{All: 1}
	at := slices.IndexFunc(o.polls, func(p *poll) bool { return !p.NoSuspects && p.slots() > 0 && o.queue.board.barred[p.Worker] == 0 })
	if at >= 0 {
		o.taker, o.Taker, o.Suspects.Free = o.polls[at], o.polls[at].Worker, 1
	}
}

// crashed counts the leases of one worker whose jobs have seen a crash.
type crashed struct{ open, begun int }

// Track notes that a worker holds a job until end is called. end reports whether the job has seen
// a crash, and shared the worker with another such job at any time. Further calls repeat that answer.
func (b *Board) Track(worker string, c *store.Claim) (end func() (shared bool)) {
	if c.Stalls() == 0 {
		return func() bool { return false }
	}
	b.crashedMu.Lock()
	defer b.crashedMu.Unlock()
	if b.crashed == nil {
		b.crashed = map[string]crashed{}
	}
	first := crashed{b.crashed[worker].open + 1, b.crashed[worker].begun + 1}
	b.crashed[worker] = first
	return sync.OnceValue(func() bool {
		b.crashedMu.Lock()
		defer b.crashedMu.Unlock()
		last := b.crashed[worker]
		if b.crashed[worker] = (crashed{last.open - 1, last.begun}); last.open == 1 {
			delete(b.crashed, worker)
		}
		return first.open > 1 || last.begun > first.begun
	})
}
