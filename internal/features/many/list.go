// Package many gives several jobs to one call of a handler.
//
// Each job stays an ordinary attempt, with its own slot, timeout, middleware and outcome. Its handler
// joins a list, and waits until the call has returned. So Redis and the fetch know nothing of calls.
package many

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	maxSize   = 1000
	maxWait   = time.Minute
	waitShare = 10                    // a job waits for at most this part of its timeout
	lookEvery = 20 * time.Millisecond // how often a list looks whether the node stops
)

// Check refuses a size or a wait that is out of range.
func Check(size int, wait time.Duration) error {
	if size < 2 || size > maxSize {
		return fmt.Errorf("Many.Size is %d, and must be 2 to %d", size, maxSize)
	}
	if wait < 0 || wait > maxWait {
		return fmt.Errorf("Many.Wait is %v, and must be 0 to %v", wait, maxWait)
	}
	return nil
}

// Options are the settings of a Handler.
type Options struct {
	Size func(first *queue.Claim) int // of the list that this job begins
	Wait time.Duration

	// Values returns the parent of a call's context. That is not the context of a job, since
	// middleware may have put the tenant or the span of one job there.
	Values func() context.Context

	Joined func()                             // optional: a job now waits for others
	Short  func(first *queue.Claim, size int) // optional: a list did not reach its size in time
}

// Handler collects the jobs of one kind.
type Handler[In any] struct {
	kind queue.Kind[In]
	call func(context.Context, []*queue.Job[In]) error
	o    Options

	mu   sync.Mutex
	open *list[In] // that the next job joins, or nil
}

// list has the jobs of one call. Handler.mu guards it until it is closed, and then it does not change.
type list[In any] struct {
	members  []*member[In]
	size     int
	startAt  time.Time
	timer    *time.Timer   // fires at startAt
	closed   chan struct{} // no job can join or leave
	isClosed bool
	returned chan struct{} // each member has its error
}

type member[In any] struct {
	ctx   context.Context
	claim *queue.Claim
	job   *queue.Job[In]
	err   error
}

// New returns a handler that gives the jobs of a kind to call.
func New[In any](kind queue.Kind[In], call func(context.Context, []*queue.Job[In]) error, o Options) *Handler[In] {
	return &Handler[In]{kind: kind, call: call, o: o}
}

// Handle is the queue.Handler of one job.
func (h *Handler[In]) Handle(ctx context.Context, c *queue.Claim) error {
	in, err := h.kind.Decode(c.Payload)
	if err != nil {
		return queue.Undecodable(err)
	}
	m := &member[In]{ctx: ctx, claim: c, job: &queue.Job[In]{Info: c.Info, In: in}}
	l := h.join(m)
	select {
	case <-l.returned:
	case <-ctx.Done():
		if h.leave(l, m) {
			return context.Cause(ctx)
		}
		<-l.returned
	}
	return m.err
}

// runsAlone reports that a job gets a call of its own. So a job that fails every call makes no other job dead.
func runsAlone(c *queue.Claim) bool { return c.Attempt >= c.MaxAttempts || c.IsSuspect() }

func (h *Handler[In]) join(m *member[In]) *list[In] {
	wait := min(h.o.Wait, m.claim.Timeout/waitShare)
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.open
	switch {
	case runsAlone(m.claim):
		l = h.begin(m.claim, 1, wait)
	case l == nil:
		l = h.begin(m.claim, h.o.Size(m.claim), wait)
		h.open = l
	case wait < time.Until(l.startAt):
		l.startAt = time.Now().Add(wait)
		l.timer.Reset(wait)
	}
	l.members = append(l.members, m)
	if len(l.members) >= l.size {
		h.closeLocked(l)
	} else if h.o.Joined != nil {
		h.o.Joined()
	}
	return l
}

// leave takes a job out of its list, unless the call has begun.
func (h *Handler[In]) leave(l *list[In], m *member[In]) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l.isClosed {
		return false
	}
	l.members = slices.DeleteFunc(l.members, func(other *member[In]) bool { return other == m })
	if len(l.members) == 0 {
		h.closeLocked(l)
	}
	return true
}

// Flush starts the call of the jobs that wait.
func (h *Handler[In]) Flush() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closeLocked(h.open)
}

func (h *Handler[In]) closeLocked(l *list[In]) {
	if l == nil || l.isClosed {
		return
	}
	l.isClosed = true
	if h.open == l {
		h.open = nil
	}
	close(l.closed)
}

// begin returns an empty list, and starts the goroutine that will make its call.
func (h *Handler[In]) begin(first *queue.Claim, size int, wait time.Duration) *list[In] {
	l := &list[In]{
		size: size, startAt: time.Now().Add(wait), timer: time.NewTimer(wait), closed: make(chan struct{}), returned: make(chan struct{}),
	}
	go func() {
		defer close(l.returned)
		isLate := l.await(first)
		h.mu.Lock()
		h.closeLocked(l)
		h.mu.Unlock()
		if isLate && len(l.members) < size && h.o.Short != nil {
			h.o.Short(first, size)
		}
		h.run(l.members)
	}()
	return l
}

// await returns when the list is closed, its time is over, or the node drains or stops.
func (l *list[In]) await(first *queue.Claim) (isLate bool) {
	for look := time.Tick(lookEvery); ; {
		select {
		case <-l.closed:
			return false
		case <-l.timer.C:
			return true
		case <-look:
			if store.IsLeaving(first) {
				return false
			}
		}
	}
}
