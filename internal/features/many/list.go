// Package many gives several jobs to one call of a handler.
//
// Each job stays an ordinary attempt, with its own slot, timeout, middleware and outcome. Its handler
// joins a list, and waits until the call has returned. So Redis and the fetch know nothing of calls.
package many

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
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

// Check refuses a setting that is out of range.
func Check(size int, wait time.Duration, calls int) error {
	if size < 2 || size > maxSize {
		return fmt.Errorf("Many.Size is %d, and must be 2 to %d", size, maxSize)
	}
	if wait < 0 || wait > maxWait {
		return fmt.Errorf("Many.Wait is %v, and must be 0 to %v", wait, maxWait)
	}
	if calls < 0 {
		return fmt.Errorf("Many.Calls is %d, and must be 1 or more, or 0 for the default", calls)
	}
	return nil
}

// Options are the settings of a Handler.
type Options struct {
	Size func(first *queue.Claim) int // of the list that this job begins
	Wait time.Duration

	Turns func(*queue.Claim) int // optional: how many calls of retried jobs run at a time

	// Values returns the parent of a call's context. That is not the context of a job, since
	// middleware may have put the tenant or the span of one job there.
	Values func() context.Context

	Joined func()                             // optional: a job now waits for others
	Short  func(first *queue.Claim, size int) // optional: a list did not reach its size in time
	Warn   func(text string)                  // optional
}

// Handler collects the jobs of one kind.
type Handler[In any] struct {
	kind queue.Kind[In]
	call func(context.Context, []*queue.Job[In]) error
	o    Options

	turns          chan struct{}
	makeTurns      sync.Once
	shortage       shortage
	reorderWarning sync.Once

	mu   sync.Mutex
	open map[bool]*list[In] // that the next job joins, by needsTurn
}

// list has the jobs of one call. Handler.mu guards it until it is closed, and then it does not change.
type list[In any] struct {
	members  []*member[In]
	size     int
	startAt  time.Time
	timer    *time.Timer   // fires at startAt
	closed   chan struct{} // no job can join or leave
	isClosed bool
	started  chan struct{} // each member of the call has onEnd; it stays open if no call is made
	returned chan struct{} // each member has its error
	gone     atomic.Int64  // members that have timed out in a call that hangs
}

type member[In any] struct {
	ctx   context.Context
	claim *queue.Claim
	job   *queue.Job[In]
	err   error
	onEnd func(context.Context) // tells the call that ctx has ended; nil if the call has left this job out

	began     time.Time
	isRepeat  bool // it was in doubt after its first call
	isInDoubt bool // the handler has moved it, so err may belong to another job
}

// New returns a handler that gives the jobs of a kind to call.
func New[In any](kind queue.Kind[In], call func(context.Context, []*queue.Job[In]) error, o Options) *Handler[In] {
	return &Handler[In]{kind: kind, call: call, o: o, open: map[bool]*list[In]{}}
}

// Handle is the queue.Handler of one job.
func (h *Handler[In]) Handle(ctx context.Context, c *queue.Claim) error {
	began := time.Now()
	m, err := h.try(ctx, c, began, false)
	if m == nil || !m.isInDoubt {
		return err
	}
	h.reorderWarning.Do(func() { h.warn(errReorders.Error() + ". Some jobs run twice") })
	store.ForgetOutcome(c)
	_, err = h.try(ctx, c, began, true)
	return err
}

func (h *Handler[In]) warn(text string) {
	if h.o.Warn != nil {
		h.o.Warn(text)
	}
}

// try gives a job to one call. The member is nil unless that call has returned.
func (h *Handler[In]) try(ctx context.Context, c *queue.Claim, began time.Time, isRepeat bool) (*member[In], error) {
	in, err := h.decode(c)
	if err != nil {
		return nil, queue.Undecodable(err)
	}
	m := &member[In]{ctx: ctx, claim: c, job: &queue.Job[In]{Info: c.Info, In: in}, began: began, isRepeat: isRepeat}
	l := h.join(m)
	select {
	case <-l.returned:
	case <-ctx.Done():
		overdueAt := began.Add(c.Timeout + 2*store.Overrun) // the node has decided the job by then
		if h.leave(l, m) {
			return nil, context.Cause(ctx)
		}
		l.tellEnd(m)
		if l.leaveAt(overdueAt) {
			return nil, context.Cause(ctx)
		}
		<-l.returned
	}
	return m, m.err
}

// decode copies an input of bytes, since a further call must not see what the handler has changed.
func (h *Handler[In]) decode(c *queue.Claim) (In, error) {
	if _, isRaw := any((*In)(nil)).(*[]byte); isRaw {
		return h.kind.Decode(slices.Clone(c.Payload))
	}
	return h.kind.Decode(c.Payload)
}

// runsAlone reports that a job gets a call of its own, so that no other job can fail its last attempt.
func runsAlone(c *queue.Claim) bool { return c.Attempt >= c.MaxAttempts || c.IsSuspect() }

func (h *Handler[In]) join(m *member[In]) *list[In] {
	wait := min(h.o.Wait, longestWait(m.claim))
	h.mu.Lock()
	defer h.mu.Unlock()
	inTurn := m.isRepeat || needsTurn(m.claim)
	l := h.open[inTurn]
	switch {
	case m.isRepeat || runsAlone(m.claim):
		l = h.begin(m.claim, 1, wait, inTurn)
	case l == nil:
		size := h.o.Size(m.claim)
		if inTurn {
			size = min(size, smallCall)
		}
		l = h.begin(m.claim, size, wait, inTurn)
		h.open[inTurn] = l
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

// tellEnd tells the call that the context of a member has ended. The goroutine of the member does this,
// because it waits for that context anyway, and a context.AfterFunc for each job would cost allocations.
func (l *list[In]) tellEnd(m *member[In]) {
	select {
	case <-l.started:
		if m.onEnd != nil {
			m.onEnd(m.ctx)
		}
	case <-l.returned:
	}
}

// leaveAt reports whether a job gives up its slot, because its call still runs at that time. The last
// job stays, so a call that hangs keeps one slot, like any handler.
func (l *list[In]) leaveAt(at time.Time) bool {
	select {
	case <-l.returned:
		return false
	case <-time.After(time.Until(at)):
		return int(l.gone.Add(1)) < len(l.members)
	}
}

// Flush starts the call of the jobs that wait.
func (h *Handler[In]) Flush() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.open {
		h.closeLocked(l)
	}
}

func (h *Handler[In]) closeLocked(l *list[In]) {
	if l.isClosed {
		return
	}
	l.isClosed = true
	maps.DeleteFunc(h.open, func(_ bool, open *list[In]) bool { return open == l })
	close(l.closed)
}

// begin returns an empty list, and starts the goroutine that will make its call.
func (h *Handler[In]) begin(first *queue.Claim, size int, wait time.Duration, inTurn bool) *list[In] {
	l := &list[In]{
		size: size, startAt: time.Now().Add(wait), timer: time.NewTimer(wait),
		closed: make(chan struct{}), started: make(chan struct{}), returned: make(chan struct{}),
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
		if inTurn && h.o.Turns != nil && len(l.members) > 0 {
			h.runInTurn(l)
		} else {
			h.run(l)
		}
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
