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

// A batch handler (node.HandleMany) gets many jobs in one call, and each of those jobs occupies a slot of the node
// while the batch fills. Suppose that the handler wants batches of 100, but the node has only 10 slots. No batch
// could ever fill, and each would wait in vain for more jobs. So CallLimits shrinks the batches to the slots that
// the kind can get, and warns the user of the setting that is too low.

const (
	limitCheckEvery = time.Minute // the shortest time between two reads of the queue's limit from Redis
	fewestTurns     = 8           // the lowest default of Many.Calls
)

// CallLimits fits the batches of one handler to the slots of the node. It logs each of its two warnings only once.
type CallLimits struct {
	Size  int // Many.Size: the number of jobs in a full batch
	Calls int // Many.Calls, which TurnsFor returns; 0 selects the default
	Pool  *Pool
	Log   *zerolog.Logger
	Store func() *store.Store // may be called only while the node runs

	slotsWarning, limitWarning sync.Once
	checkedAt                  atomic.Int64 // when Check last read the queue's limit, as Unix time in ns
}

// SizeFor returns the size of the batch that the job c begins. That is Size, or the number of slots that the job's
// kind can get in its queue if that is smaller.
func (l *CallLimits) SizeFor(c *jobrun.Claim) int {
	most, setting := l.Pool.SlotsFor(c.Queue, c.Kind)
	if most < l.Size {
		l.slotsWarning.Do(func() {
			l.Log.Warn().Str("kind", c.Kind).Msgf("calls get at most %d jobs, not %d: raise %s", most, l.Size, setting)
		})
	}
	return min(most, l.Size)
}

// TurnsFor returns how many small calls may run at the same time. Small calls are made above all for retries in a
// job's last two attempts, and for jobs that ran during two crashes, so that a bad job takes few others with it.
// They are limited because many of them at once could overload the service behind the handler. The default is the
// number of full batches that the slots can hold, rounded up, and at least 8.
func (l *CallLimits) TurnsFor(c *jobrun.Claim) int {
	most, _ := l.Pool.SlotsFor(c.Queue, c.Kind)
	return cmp.Or(l.Calls, max((most+l.Size-1)/l.Size, fewestTurns))
}

// Check is called when a batch did not fill in time. It warns if the queue's limit of active jobs over all nodes is
// below size, so that no batch can fill. It reads that limit from Redis in the background, at most once a minute.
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
