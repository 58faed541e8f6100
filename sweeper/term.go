package sweeper

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/flows"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// tenure is the part of lock.Tenure that a term uses.
type tenure interface {
	Value() string
	Valid() bool
	SetEpoch(int64)
	Resign(cause error)
}

// loop is a loop that Alive watches.
type loop int

const (
	promoting loop = iota
	recovering
	auditing
	firing
	loops
)

// stalledAfter is longer than any call to Redis can take.
const stalledAfter = 8 * time.Second

// term is one stretch of time as the sweeper: its epoch and the state that its
// loops share.
type term struct {
	tenure
	s            *Sweeper
	began        time.Time
	epoch        atomic.Int64
	newEpochSlot chan struct{}       // held while a new epoch is made
	lastRun      [loops]atomic.Int64 // when each loop last made progress, as time since s.born
	schedule     *dueSchedule
	dead         *deadSessions

	scheduleVersion  atomic.Pointer[string] // nil until the registry was read
	schedulesChanged chan struct{}          // one slot

	flows      *flows.Runner
	hasFlows   atomic.Bool
	flowsFound chan struct{} // one slot
}

func newTerm(s *Sweeper, held tenure) *term {
	t := &term{tenure: held, s: s, began: time.Now(), schedule: newDueSchedule(), dead: newDeadSessions(), newEpochSlot: make(chan struct{}, 1)}
	t.schedulesChanged, t.flowsFound = make(chan struct{}, 1), make(chan struct{}, 1)
	for i := range t.lastRun {
		t.lastRun[i].Store(int64(time.Since(s.born)))
	}
	return t
}

// begin makes the first epoch. It returns false if the term ended before that.
func (t *term) begin(ctx context.Context) bool {
	for failures := 0; ctx.Err() == nil && t.Valid(); failures++ {
		switch err := t.newEpoch(ctx, 0); {
		case err == nil:
			t.s.o.Log.Info().Int64("epoch", t.epoch.Load()).Msg("became sweeper")
			return true
		case errors.Is(err, queue.ErrLockLost):
			t.Resign(err)
			return false
		default:
			t.s.record(ctx, "make an epoch", err)
		}
		pause(ctx, retryPause(failures), nil)
	}
	return false
}

// newEpoch makes an epoch above seen, unless another loop has already done so.
func (t *term) newEpoch(ctx context.Context, seen int64) error {
	select {
	case t.newEpochSlot <- struct{}{}:
		defer func() { <-t.newEpochSlot }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if t.epoch.Load() > seen {
		return nil
	}
	epoch, err := t.s.o.Space.Store().NewEpoch(ctx, t.Value(), seen)
	if err != nil {
		return err
	}
	t.epoch.Store(epoch)
	t.SetEpoch(epoch)
	t.s.failures.clear("make an epoch")
	if seen > 0 {
		t.s.o.Log.Info().Int64("epoch", epoch).Int64("seen", seen).Msg("still sweeper, with a new epoch")
	}
	return nil
}

// callWithEpoch makes a call with the epoch of the term. If the queue has seen
// a higher one, it makes a new epoch and tries again, or resigns if the lock is
// lost. Other errors are reported and returned; the caller retries.
func (t *term) callWithEpoch(ctx context.Context, step string, call func(epoch int64) error) error {
	for {
		err := call(t.epoch.Load())
		fenced, ok := errors.AsType[*store.FencedError](err)
		if !ok || ctx.Err() != nil {
			t.s.record(ctx, step, err)
			return err
		}
		t.s.count.fenced.Add(1)
		if err := t.newEpoch(ctx, fenced.Seen); err != nil {
			if errors.Is(err, queue.ErrLockLost) {
				t.Resign(fmt.Errorf("another sweeper has taken over: %w", fenced))
			} else {
				t.s.record(ctx, "make an epoch", err)
			}
			return err
		}
	}
}

// isCurrent reports whether a loop may continue, and records its progress. If
// the term has expired, it waits for the end of ctx, which is about to come.
func (t *term) isCurrent(ctx context.Context, l loop) bool {
	if ctx.Err() == nil && !t.Valid() {
		<-ctx.Done()
	}
	t.lastRun[l].Store(int64(time.Since(t.s.born)))
	return ctx.Err() == nil
}

func (t *term) alive(now time.Time) bool {
	for i := range t.lastRun {
		if now.Sub(t.s.born)-time.Duration(t.lastRun[i].Load()) > stalledAfter {
			return false
		}
	}
	return true
}

// pause waits for d, for an item of wake (which may be nil) or for the end of
// ctx. It returns true if d has passed.
func pause(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-ctx.Done():
	case <-wake:
	case <-time.After(d):
		return true
	}
	return false
}

// retryPause is the pause after a number of failures in a row: 0.1 s, doubled
// each time, at most 1 s.
func retryPause(failures int) time.Duration {
	return min(100*time.Millisecond<<min(failures, 4), time.Second)
}

// notify puts an item into a channel with one slot, unless it is full.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// record passes the result of a step to the failureTracker. It ignores errors after ctx has ended.
func (s *Sweeper) record(ctx context.Context, step string, err error) {
	if err == nil {
		s.failures.clear(step)
	} else if ctx.Err() == nil {
		s.failures.report(step, err)
	}
}

// failureTracker logs errors without flooding the log. The first error of a
// step is logged at once, later ones after 1, 2, 4, 8 s and then every 15 s:
// seven lines in the first minute.
type failureTracker struct {
	log    zerolog.Logger
	errors atomic.Int64

	mu    sync.Mutex // guards all below
	steps map[string]*failure
}

// failure is the state of one step that has failed.
type failure struct {
	lastLog, lastError time.Time     // when it was last logged, and when it last failed
	logPause           time.Duration // until the next log line
	notLogged          int           // errors since the last log line
	text               string        // its last error, "" after a success
}

const (
	firstLogPause = time.Second
	maxLogPause   = 15 * time.Second
	quietEnough   = 5 * time.Second  // an error after such a pause is logged at once
	staleAfter    = 10 * time.Second // a step that has not failed for this time is not retried any more
)

// due reports whether an error should be logged now.
func (f *failure) due(now time.Time) bool {
	fresh := now.Sub(f.lastError) >= quietEnough && now.Sub(f.lastLog) >= firstLogPause
	f.lastError = now
	switch {
	case fresh:
		f.logPause = firstLogPause
	case now.Sub(f.lastLog) >= f.logPause:
		f.logPause = min(2*f.logPause, maxLogPause)
	default:
		return false
	}
	f.lastLog = now
	return true
}

func newFailureTracker(log zerolog.Logger) *failureTracker {
	return &failureTracker{log: log, steps: map[string]*failure{}}
}

// report counts and logs an error of a step that will be retried.
func (t *failureTracker) report(step string, err error) {
	t.errors.Add(1)
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.steps[step]
	if f == nil {
		f = &failure{}
		t.steps[step] = f
	}
	f.text = err.Error()
	if !f.due(time.Now()) {
		f.notLogged++
		return
	}
	line := t.log.Warn().Err(err).Str("step", step)
	if f.notLogged > 0 {
		line = line.Int("more", f.notLogged)
	}
	line.Msg("a step of the sweeper failed; trying again")
	f.notLogged = 0
}

// clear records that a step has succeeded.
func (t *failureTracker) clear(step string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f := t.steps[step]; f != nil {
		f.text = ""
	}
}

// clearAll forgets all failures, since the term is over.
func (t *failureTracker) clearAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.steps {
		f.text = ""
	}
}

// failing lists the steps that fail now. It leaves out those that are not
// retried any more, for example since a silent session has returned.
func (t *failureTracker) failing() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var now []string
	for step, f := range t.steps {
		if f.text != "" && time.Since(f.lastError) <= staleAfter {
			now = append(now, step+": "+f.text)
		}
	}
	slices.Sort(now)
	return strings.Join(now, "; ")
}
