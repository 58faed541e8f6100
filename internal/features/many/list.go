// Package many gives several jobs to one call of a user's handler, for work that is cheap only together, such
// as the rows of one INSERT. See docs/guides/many.md.
//
// Each job stays an ordinary attempt, with its own worker slot, timeout, middleware and outcome. The goroutine of
// the job adds the job to a list, and waits until the call for that list has returned. So neither Redis nor the
// code that fetches jobs needs to know about calls.
package many

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// This file collects jobs into lists. Suppose that Size is 100 and Wait is 50 ms. The first job begins a list,
// and starts a goroutine that will make the call. If 99 more jobs join within 20 ms, the list is closed then,
// and the call starts. If only 30 join, the call starts after 50 ms with 31 jobs. The next job begins a new
// list, which fills while the call runs.
//
// call.go makes the call, and doubts.go handles a handler that reorders its jobs. Some jobs, such as retries in
// their last two attempts, get small calls. Each such call needs a "turn", which is a permit that limits how many
// of them run at a time (turns.go).

const (
	maxSize   = 1000
	maxWait   = time.Minute
	waitShare = 10                    // a job waits in a list for at most its timeout divided by this number
	lookEvery = 20 * time.Millisecond // how often a waiting list checks whether the node drains or stops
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
	Size func(first *jobrun.Claim) int // returns the size of the list that this job begins
	Wait time.Duration                 // how long a list waits for more jobs

	Turns func(*jobrun.Claim) int // optional: returns how many calls that need a turn may run at a time

	// Values returns the parent of a call's context. A job's context cannot be the parent, because middleware
	// may have put the tenant or the span of that one job into it.
	Values func() context.Context

	Joined func()                              // optional: called when a job has joined a list that is not full yet
	Short  func(first *jobrun.Claim, size int) // optional: called when a list did not reach its size in time
	Warn   func(text string)                   // optional
}

// Handler collects the jobs of one kind.
type Handler[In any] struct {
	kind queue.Kind[In]
	call func(context.Context, []*queue.Job[In]) error
	o    Options

	turns          chan struct{} // a semaphore with one element for each call that has a turn: see turns.go
	makeTurns      sync.Once
	shortage       shortage
	reorderWarning sync.Once

	mu   sync.Mutex
	open map[bool]*list[In] // the lists that are still filling: true for jobs that need a turn, false for the others
}

// list contains the jobs of one call. Handler.mu guards it until it is closed, and after that its members do
// not change.
type list[In any] struct {
	members  []*member[In]
	size     int
	startAt  time.Time     // when the call starts even if the list is not full
	timer    *time.Timer   // fires at startAt
	closed   chan struct{} // closed when no job can join or leave any more
	isClosed bool
	started  chan struct{} // closed when each member of the call has its onEnd; never closed if no call is made
	returned chan struct{} // closed when each member has its error
	gone     atomic.Int64  // counts the members that are overdue in a call that hangs: see leaveAt
}

// member is one job in a list.
type member[In any] struct {
	ctx   context.Context
	claim *jobrun.Claim
	job   *queue.Job[In]
	err   error
	onEnd func(context.Context) // tells the call that ctx has ended; nil if the call has left this job out

	began     time.Time // when Handle got the job
	isRepeat  bool      // this is the job's second call in one attempt, because the first left it in doubt
	isInDoubt bool      // the handler has reordered its slice, so this job's outcome is unknown: see doubts.go
}

// New returns a handler that gives the jobs of a kind to call.
func New[In any](kind queue.Kind[In], call func(context.Context, []*queue.Job[In]) error, o Options) *Handler[In] {
	return &Handler[In]{kind: kind, call: call, o: o, open: map[bool]*list[In]{}}
}

// Handle is the jobrun.Handler of one job. It adds the job to a list, waits for the call, and returns the job's
// error. If that call leaves the job's outcome in doubt, Handle drops what the call has stored for the job, and
// runs the job again in a call of its own, within the same attempt.
func (h *Handler[In]) Handle(ctx context.Context, c *jobrun.Claim) error {
	began := time.Now()
	m, err := h.try(ctx, c, began, false)
	if m == nil || !m.isInDoubt {
		return err
	}
	h.reorderWarning.Do(func() { h.warn(errReorders.Error() + ". Some jobs run twice") })
	jobrun.ForgetOutcome(c)
	_, err = h.try(ctx, c, began, true)
	return err
}

func (h *Handler[In]) warn(text string) {
	if h.o.Warn != nil {
		h.o.Warn(text)
	}
}

// try gives a job to one call, and waits for the job's error. The member is nil if the job ends without a
// result of the call: its payload cannot be decoded, it has left the list, or the call hangs.
//
// If the job's context ends while the list is still filling, the job just leaves the list. Once the list is
// closed, the handler may be working on the job, so try keeps waiting for the call. It stops waiting only if
// the call still runs 2 s after the job's timeout: see leaveAt.
func (h *Handler[In]) try(ctx context.Context, c *jobrun.Claim, began time.Time, isRepeat bool) (*member[In], error) {
	in, err := h.decode(c)
	if err = cmp.Or(err, jobrun.CheckFields[In](c)); err != nil {
		return nil, queue.Undecodable(err)
	}
	m := &member[In]{ctx: ctx, claim: c, job: &queue.Job[In]{Info: c.Info, In: in}, began: began, isRepeat: isRepeat}
	l := h.join(m)
	select {
	case <-l.returned:
	case <-ctx.Done():
		overdueAt := began.Add(c.Timeout + 2*jobrun.Overrun) // by then the node has decided the attempt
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

// decode decodes the payload of a job. If the input type is []byte, it decodes a copy, because the handler
// could change the bytes, and a second call of the same job must get the original payload.
func (h *Handler[In]) decode(c *jobrun.Claim) (In, error) {
	if _, isRaw := any((*In)(nil)).(*[]byte); isRaw {
		return h.kind.Decode(slices.Clone(c.Payload))
	}
	return h.kind.Decode(c.Payload)
}

// runsAlone reports whether a job gets a call of its own. That holds for a last attempt, so that another job's
// error cannot make this job dead. It also holds for a suspect, which is a job that ran during two crashes and
// may crash the process again.
func runsAlone(c *jobrun.Claim) bool { return c.Attempt >= c.MaxAttempts || c.IsSuspect() }

// join adds a job to a list and returns that list. It begins a new list if the job must run alone or no list is
// filling, and it closes a list that is full. Jobs that need a turn (see turns.go) have their own, smaller
// lists, so that first attempts never wait for a turn.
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
	case wait < time.Until(l.startAt): // this job may not wait as long as the others, so the call starts earlier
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

// leave takes a job whose context has ended out of its list. It returns false if the list is already closed,
// because the call may then have the job. A list that becomes empty is closed, so that its goroutine ends.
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

// tellEnd tells the call that the context of a member has ended, so that the call's context can end too (see
// contextOf). It first waits until the call has started, or until it is clear that there will be no call.
//
// The member's own goroutine does this, because it waits for that context anyway, and a context.AfterFunc for
// each job would cost allocations.
func (l *list[In]) tellEnd(m *member[In]) {
	select {
	case <-l.started:
		if m.onEnd != nil {
			m.onEnd(m.ctx)
		}
	case <-l.returned:
	}
}

// leaveAt waits until the call has returned or the time at has come, and reports whether the job should stop
// waiting and free its worker slot. Otherwise a call of 100 jobs that hangs would occupy 100 slots. The last
// job of the list stays, so that such a call occupies one slot, like any other handler that hangs.
func (l *list[In]) leaveAt(at time.Time) bool {
	select {
	case <-l.returned:
		return false
	case <-time.After(time.Until(at)):
		return int(l.gone.Add(1)) < len(l.members)
	}
}

// Flush closes the lists that are still filling, so that their calls start now. queuetest uses it, so that a
// test need not wait for a list to fill.
func (h *Handler[In]) Flush() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.open {
		h.closeLocked(l)
	}
}

// closeLocked closes a list unless it is closed already. That wakes the list's goroutine, and makes the next
// job begin a new list. The caller must hold h.mu.
func (h *Handler[In]) closeLocked(l *list[In]) {
	if l.isClosed {
		return
	}
	l.isClosed = true
	maps.DeleteFunc(h.open, func(_ bool, open *list[In]) bool { return open == l })
	close(l.closed)
}

// begin returns an empty list, and starts the goroutine that waits for the list to fill and then makes its
// call. The call has its own goroutine, so that any member can stop waiting without ending the call.
func (h *Handler[In]) begin(first *jobrun.Claim, size int, wait time.Duration, inTurn bool) *list[In] {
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

// await waits until the call should start: the list is closed, its time is over, or the node drains or stops,
// so that no more jobs will come. isLate is true only if the time is over.
func (l *list[In]) await(first *jobrun.Claim) (isLate bool) {
	for look := time.Tick(lookEvery); ; {
		select {
		case <-l.closed:
			return false
		case <-l.timer.C:
			return true
		case <-look:
			if jobrun.IsLeaving(first) {
				return false
			}
		}
	}
}
