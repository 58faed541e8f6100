package overview

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
)

// An edit that moves jobs to another queue takes several steps in Redis, which are tracked in a transfer. If the
// edit is interrupted, the jobs may not run until the transfer is finished. The sweeper normally finishes it. A
// transfer that is still open after a minute is reported, with the command that finishes it.

const (
	unfinishedAfter = time.Minute // the sweeper finishes a move sooner, unless it cannot reach a queue
	movesPeriod     = 2 * time.Second
)

// readMoves reads the transfers of one queue, among the queues whose meta hash says that they have open transfers.
func (r *reader) readMoves(ctx context.Context) (bool, error) {
	moving := filter(r.queues, func(q *queueState) bool {
		if !q.hasMoves {
			q.moves = nil
		}
		return q.hasMoves && !q.Away
	})
	period := max(movesPeriod, time.Duration(len(moving))*time.Second)
	at := slices.IndexFunc(moving, func(q *queueState) bool { return time.Since(q.movesAt) >= period })
	if at < 0 {
		return false, nil
	}
	q := moving[at]
	q.movesAt = time.Now()
	all, err := r.store.Transfers(ctx, q.Name)
	if err == nil {
		q.moves = filter(all, func(t store.Transfer) bool { return r.known.At.Sub(t.Began)+q.Ahead >= unfinishedAfter })
	}
	return true, store.Wrap("read moves", q.Name, "", err)
}

// unfinishedMove reports the oldest open transfer of a queue. The advised command finishes all transfers to the
// same target, so the problem counts the jobs of all of them.
func (s *Snapshot) unfinishedMove(q *Queue) *Problem {
	if len(q.moves) == 0 {
		return nil
	}
	oldest := q.moves[0]
	p := &Problem{Rule: RuleMove, Action: ActionFinishMove, Job: oldest.Jobs[0].ID, Target: oldest.Target, Advice: view.FinishMoveCommand(oldest)}
	for _, t := range q.moves {
		if t.Target == oldest.Target {
			p.Jobs += int64(len(t.Jobs))
		}
	}
	subject := "Job " + p.Job
	if p.Jobs > 1 {
		subject += " and " + count(p.Jobs-1, "other")
	}
	p.Title = moveTitle(q.Name, p.Target)
	p.Detail = fmt.Sprintf("It began %s ago. %s may not run until it is finished. No job is lost.", span(s.At.Sub(oldest.Began)+q.Ahead), subject)
	return p
}

func moveTitle(source, target string) string {
	return "A move of jobs from " + source + " to " + target + " is unfinished."
}

// hideTarget rewrites the problem of a move for a viewer who may not see its target.
func hideTarget(p *Problem) {
	p.Action, p.Target, p.Title = "", "", moveTitle(p.Queue, "another queue")
	p.Advice = `ask an operator who may use both queues; "kelpie top" has the command that finishes it`
}
