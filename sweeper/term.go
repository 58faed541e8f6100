package sweeper

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A term is the time from a node's election as the sweeper until it loses the lock. Two things can go wrong in a
// term, and this file guards against both.
//
// A suspended sweeper may wake up after another node was elected. So each term has an epoch, a number that rises
// with each election, and the queues refuse calls with an old epoch: see callWithEpoch.
//
// A sweeper may also hang while its lock is still being refreshed. So its main loops record their progress. If one
// has made none for 8 s, Sweeper.Alive returns false, the lock expires, and another node takes over.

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

// stalledAfter is how long a loop may make no progress before it counts as stalled. It is longer than any call to
// Redis can take.
const stalledAfter = 8 * time.Second

// term is one stretch of time as the sweeper. It holds the epoch and the state that the loops share.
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

	flows       *flows.Runner
	hasFlows    atomic.Bool
	flowPokedAt time.Time     // only awaitPokes uses it
	flowsFound  chan struct{} // one slot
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
		case errors.Is(err, jobdata.ErrLockLost):
			t.Resign(err)
			return false
		default:
			t.s.record(ctx, "make an epoch", err)
		}
		pause(ctx, retryPause(failures), nil)
	}
	return false
}

// newEpoch gets an epoch above seen from Redis, unless another loop has already done so.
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
	epoch, err := t.s.store.NewEpoch(ctx, t.Value(), seen)
	if err != nil {
		return err
	}
	t.epoch.Store(epoch)
	t.SetEpoch(epoch)
	t.s.failures.clear("make an epoch", noQueue)
	if seen > 0 {
		t.s.o.Log.Info().Int64("epoch", epoch).Int64("seen", seen).Msg("still sweeper, with a new epoch")
	}
	return nil
}

// callWithEpoch makes a call with the epoch of the term. If the queue has seen a higher epoch, it makes a new epoch
// and repeats the call, or resigns if the lock is lost. It records and returns any other error, and the caller
// retries.
func (t *term) callWithEpoch(ctx context.Context, step, q string, call func(epoch int64) error) error {
	for {
		err := call(t.epoch.Load())
		fenced, ok := errors.AsType[*store.FencedError](err)
		if !ok || ctx.Err() != nil {
			t.s.recordIn(ctx, step, q, err)
			return err
		}
		t.s.count.fenced.Add(1)
		if err := t.newEpoch(ctx, fenced.Seen); err != nil {
			if errors.Is(err, jobdata.ErrLockLost) {
				t.Resign(fmt.Errorf("another sweeper has taken over: %w", fenced))
			} else {
				t.s.record(ctx, "make an epoch", err)
			}
			return err
		}
	}
}

// isCurrent reports whether a loop may continue, and records the loop's progress. If the term has expired, it waits
// until the lock cancels ctx, which is about to happen.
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
