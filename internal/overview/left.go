package overview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/blame"
	"github.com/kelpiehq/kelpie/internal/view"
)

const ruleLeft Rule = "left"

const (
	leftFor    = 15 * time.Second // longer than an ordinary second opinion takes
	leftPeriod = 5 * time.Second
)

// leftJobs says that a node or worker with a free slot leaves jobs of the oldest kind to others.
type leftJobs struct {
	kind  string
	by    blame.Taker // the first that does so; "" if none does
	since time.Time
}

// readLeft looks at one queue in which a job has failed or crashed, and jobs have waited for some time.
func (r *reader) readLeft(ctx context.Context) (bool, error) {
	due := filter(r.queues, func(q *queueState) bool {
		waited := q.OldestWaiting + r.polledAt.Sub(q.countedAt)
		if q.Waiting == 0 || q.oldestKind == "" || q.Paused || q.Away || waited < leftFor || q.Totals.Retried+q.Totals.Stalled == 0 {
			q.left = leftJobs{}
			return false
		}
		return true
	})
	period := max(leftPeriod, time.Duration(len(due))*time.Second/2)
	at := slices.IndexFunc(due, func(q *queueState) bool { return time.Since(q.leftAt) >= period })
	if at < 0 {
		return false, nil
	}
	q := due[at]
	rows, err := r.store.AllRows(ctx, q.oldestKind)
	q.left, q.leftAt = leftJobs{}, time.Now()
	for _, taker := range slices.Sorted(maps.Keys(rows)) {
		ms := rows[taker].LeavesSince[q.Name]
		if since := time.UnixMilli(ms); ms != 0 && (q.left.by == "" || since.Before(q.left.since)) {
			q.left = leftJobs{q.oldestKind, taker, since}
		}
	}
	return true, err
}

// whyLeft explains jobs that wait for a second opinion. More workers would not help, since one is free.
func (s *Snapshot) whyLeft(q *Queue) (why, advice string) {
	if q.left.by == "" || q.Waiting == 0 {
		return "", ""
	}
	why = fmt.Sprintf("Jobs of kind %s have crashed, or have one attempt left. After its own failures, %s has left them to others for %s.",
		q.left.kind, view.Taker(string(q.left.by), q.left.by.Worker()), span(s.At.Sub(q.left.since)))
	return why, "they start when another node or worker is free or has ended its jobs of this queue; to see their errors: kelpie jobs list -q " + q.Name +
		" --state waiting; the setting breaker with " + q.left.kind + "=off ends the wait"
}

func (s *Snapshot) leftToOthers(q *Queue) *Problem {
	why, advice := s.whyLeft(q)
	if why == "" || s.At.Sub(q.left.since) < leftFor {
		return nil
	}
	return &Problem{
		Rule: ruleLeft, Action: ActionQueue, Jobs: q.Waiting,
		Title: "Jobs in " + q.Name + " wait for another node or worker.", Detail: why, Advice: advice,
	}
}
