package sweeper

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// The dashboard shows the history of each queue, and the last deaths of nodes with their recoveries. The sweeper
// writes that history. Once a minute it folds, which means that it adds the queues' counters for the finished
// minute to their histories. No job depends on the history, so its errors are only logged.

// foldAfter is how long after its election, and after the start of each minute, the sweeper folds. The delay lets
// recoveries and schedules go first.
const foldAfter = 2 * time.Second

// fold adds each finished minute to the histories until ctx ends. Sweeper.Alive does not watch this loop, because
// no job depends on it. After an error, the next fold adds the missing minutes too.
func (t *term) fold(ctx context.Context) {
	space := store.Of(t.s.o.Space)
	for wait := foldAfter; pause(ctx, wait, nil); {
		wait = time.Minute
		now, err := space.Now(ctx)
		if err != nil {
			continue // the other loops report that Redis is unreachable
		}
		next := time.Now().Add(now.Truncate(time.Minute).Add(time.Minute + foldAfter).Sub(now))
		queues, err := space.QueueNames(ctx)
		if err == nil {
			err = historystore.Of(space).Fold(ctx, queues, now)
		}
		t.s.logHistoryError(ctx, err)
		wait = time.Until(next)
	}
}

// noteRecovery stores the result of a recovery for the dashboard. It does so in the background, so that the next
// recovery need not wait.
func (t *term) noteRecovery(ctx context.Context, session string, sum sweepstore.Reclaimed) {
	t.s.waiters.Go(func() {
		t.s.logHistoryError(ctx, t.s.store.NoteRecovery(ctx, session, sum, jobdata.NodeName(t.s.o.Session)))
	})
}

func (s *Sweeper) logHistoryError(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		s.o.Log.Warn().Err(err).Msg("could not write the history")
	}
}
