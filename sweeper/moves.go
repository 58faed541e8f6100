package sweeper

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
)

// An operator can move jobs to another queue. The move takes several calls to Redis, and the jobs are parked in
// between, where they cannot run. If the operator's command is killed half-way, they would stay parked. So when the
// audit finds parked jobs in a queue, the sweeper finishes their move.

// abandonedAfter is the age from which a move counts as abandoned by its command. If the command is only slow, it
// does no harm that both finish the move.
const abandonedAfter = 3 * time.Second

// finishMoves finishes the abandoned moves of jobs out of a queue. It works in the background, so that the audit
// goes on while the target queue is unreachable. It may outlive the term, because finishing a move does not need
// the sweeper's lock.
func (a *auditor) finishMoves(ctx context.Context, q string) {
	moving := &a.tasks[q].moving
	if !moving.CompareAndSwap(false, true) {
		return
	}
	a.s.waiters.Go(func() {
		defer moving.Store(false)
		finished, err := queuecontrol.Private.Jobs(a.s.o.Space).FinishAbandoned(ctx, q, abandonedAfter)
		a.s.recordIn(ctx, "finish a move", q, err)
		if err != nil {
			return
		}
		for _, t := range finished {
			a.s.o.Log.Info().Str("queue", q).Str("target", t.Target).Int("jobs", len(t.Jobs)).Msg("finished an interrupted move of jobs")
		}
	})
}
