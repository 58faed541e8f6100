package sweeper

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// foldAfter is how long after the start of a term and of each minute the sweeper folds.
// Recoveries and schedules come first.
const foldAfter = 2 * time.Second

// fold adds each finished minute to the histories until ctx ends. Alive does not watch it, and
// its errors are only logged: no job depends on it, and the next fold makes up for them.
func (t *term) fold(ctx context.Context) {
	space := t.s.o.Space.Store()
	for wait := foldAfter; pause(ctx, wait, nil); {
		wait = time.Minute
		now, err := space.Now(ctx)
		if err != nil {
			continue // the other loops report that Redis is away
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

// noteRecovery stores a recovery for the dashboard. The next recovery does not wait for that.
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
