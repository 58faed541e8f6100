package slots

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/conns"
)

const (
	limitCheckEvery = time.Minute
	fewestTurns     = 8 // by default
)

// CallLimits belongs to a handler that takes many jobs in one call. It finds what keeps the calls
// from being full, and warns of it once.
type CallLimits struct {
	Size  int // of a full call
	Calls int // of retried jobs at a time; 0 for the default
	Pool  *Pool
	Log   *zerolog.Logger
	Store func() *store.Store // only while the node runs

	slotsWarning, limitWarning sync.Once
	checkedAt                  atomic.Int64 // Unix time in ns
}

// SizeFor returns the size of a call, which needs a slot for each job.
func (l *CallLimits) SizeFor(c *jobrun.Claim) int {
	most, setting := l.Pool.SlotsFor(c.Queue, c.Kind)
	if most < l.Size {
		l.slotsWarning.Do(func() {
			l.Log.Warn().Str("kind", c.Kind).Msgf("calls get at most %d jobs, not %d: raise %s", most, l.Size, setting)
		})
	}
	return min(most, l.Size)
}

// TurnsFor returns how many calls of retried jobs run at a time.
func (l *CallLimits) TurnsFor(c *jobrun.Claim) int {
	most, _ := l.Pool.SlotsFor(c.Queue, c.Kind)
	return cmp.Or(l.Calls, max((most+l.Size-1)/l.Size, fewestTurns))
}

// Check looks whether the queue's limit is why a call is not full.
func (l *CallLimits) Check(c *jobrun.Claim, size int) {
	now, last := time.Now().UnixNano(), l.checkedAt.Load()
	if time.Duration(now-last) < limitCheckEvery || !l.checkedAt.CompareAndSwap(last, now) {
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), conns.CallTimeout)
		defer cancel()
		if q, err := l.Store().DescribeOne(ctx, c.Queue); err == nil && q.Limit > 0 && int(q.Limit) < size {
			l.limitWarning.Do(func() {
				l.Log.Warn().Str("kind", c.Kind).Msgf("queue %s has a limit of %d, so each call waits in vain for %d jobs: lower Many.Size", c.Queue, q.Limit, size)
			})
		}
	}()
}
