package overview

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
)

// Jobs can wait although a worker is free. A node or worker that has just failed leaves risky jobs to others: jobs
// that have crashed, or have only one attempt left. This gives such a job a "second opinion", in case the machine
// is at fault. A node with an open circuit breaker leaves a whole kind to others. If the others are busy, the queue
// seems to stall without a reason, so the rules here explain the wait.

const ruleLeft Rule = "left"

const (
	leftFor    = 15 * time.Second // longer than an ordinary second opinion takes
	leftPeriod = 5 * time.Second
	leftKinds  = 100 // how many kinds of a queue are checked
)

// leftJobs says that a node or worker with a free slot leaves jobs of a kind to others.
type leftJobs struct {
	kind  string
	by    blame.Taker // the node or worker that has done so for the longest time; "" if none does
	since time.Time
}

// readLeft checks one queue for nodes and workers that leave jobs to others. It considers only queues in which a
// job has failed or crashed, and in which jobs have waited for at least leftFor.
func (r *reader) readLeft(ctx context.Context) (bool, error) {
	due := filter(r.queues, func(q *queueState) bool {
		waited := q.OldestWaiting + r.polledAt.Sub(q.countedAt)
		if q.Waiting == 0 || q.Paused || q.Away || waited < leftFor || q.Totals.Retried+q.Totals.Stalled == 0 {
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
	all, err := breakerstore.Of(r.store).StreaksOfKinds(ctx, r.kindsOf(q))
	q.left, q.leftAt = leftJobs{}, time.Now()
	for kind, rows := range all {
		for taker, row := range rows {
			ms := row.LeavesSince[q.Name]
			if since := time.UnixMilli(ms); ms != 0 && (q.left.by == "" || since.Before(q.left.since)) {
				q.left = leftJobs{kind, taker, since}
			}
		}
	}
	return true, err
}

// kindsOf returns the kinds that nodes and workers take from a queue, and the kind of its oldest waiting job.
func (r *reader) kindsOf(q *queueState) []string {
	var kinds []string
	for _, n := range r.live {
		kinds = append(kinds, n.Pulled[q.Name]...)
		if n.Workers > 0 && n.Queues[q.Name] > 0 {
			kinds = append(kinds, n.Kinds...)
		}
	}
	slices.Sort(kinds)
	return append(first(slices.Compact(kinds), leftKinds), q.oldestKind)
}

// whyLeft explains jobs that wait for a second opinion. It does not advise more workers, because a worker is free
// already.
func (s *Snapshot) whyLeft(q *Queue) (why, advice string) {
	if q.left.by == "" || q.Waiting == 0 {
		return "", ""
	}
	why = fmt.Sprintf("Jobs of kind %s have crashed, or have one attempt left. After its own failures, %s has left them to others for %s.",
		q.left.kind, view.Taker(string(q.left.by), q.left.by.Worker()), span(s.At.Sub(q.left.since)))
	return why, "they start when another node or worker is free or has ended its jobs of this queue; to see their errors: kelpie jobs list -q " + q.Name +
		" --state waiting; to end the wait: " + stuck.BreakerOff(q.left.kind)
}

// whyPaused explains jobs that wait because a node or worker with an open breaker leaves them to others, which are
// busy.
func (s *Snapshot) whyPaused(q *Queue) (why, advice string) {
	node, b := stuck.Pausing(s.Served, q.Name, q.oldestKind)
	if b == nil || q.Paused {
		return "", ""
	}
	why = fmt.Sprintf("Jobs of kind %s pause on %s after the error “%s”, and the others are busy.", b.Kind, view.Taker(node, b.Worker), b.Error)
	return why, stuck.AdvicePausing(b)
}

// leftToOthers returns the problem for either case. It does not report an open breaker if a symptom in failing.go
// already covers that queue and kind.
func (s *Snapshot) leftToOthers(q *Queue) *Problem {
	why, advice := s.whyLeft(q)
	if why == "" || s.At.Sub(q.left.since) < leftFor {
		isKnown := slices.ContainsFunc(s.symptoms, func(y symptom) bool { return y.queue == q.Name && y.kind == q.oldestKind })
		if why, advice = s.whyPaused(q); why == "" || isKnown || q.OldestWaiting < 2*leftFor {
			return nil
		}
	}
	return &Problem{
		Rule: ruleLeft, Action: ActionQueue, Jobs: q.Waiting,
		Title: "Jobs in " + q.Name + " wait for another node or worker.", Detail: why, Advice: advice,
	}
}
