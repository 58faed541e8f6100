package sweeper

import (
	"context"
	"time"
)

// abandonedAfter is the age of a move at which its command is taken to have stopped. It does no
// harm if both finish the move.
const abandonedAfter = 3 * time.Second

// finishMoves finishes the interrupted moves of jobs out of a queue. It needs no lock, and does not
// hold up the audit while the other queue is away.
func (a *auditor) finishMoves(ctx context.Context, q string) {
	moving := &a.tasks[q].moving
	if !moving.CompareAndSwap(false, true) {
		return
	}
	a.s.waiters.Go(func() {
		defer moving.Store(false)
		finished, err := a.s.store.FinishAbandoned(ctx, q, abandonedAfter)
		a.s.recordIn(ctx, "finish a move", q, err)
		if err != nil {
			return
		}
		for _, t := range finished {
			a.s.o.Log.Info().Str("queue", q).Str("target", t.Target).Int("jobs", len(t.Jobs)).Msg("finished an interrupted move of jobs")
		}
	})
}
