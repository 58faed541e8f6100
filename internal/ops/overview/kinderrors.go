package overview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/historystore"
)

// This file finds the kinds that fail every attempt. For example, 30 webhooks with 10 attempts each get the status
// 503. The first of them is dead only after hours, so the rule for dead jobs would be far too late.

const (
	manyErrors   = 10          // how many attempts must have failed since the last completion of the kind
	failingAfter = time.Minute // how long ago the first of these attempts must have failed
	errorsPeriod = 10 * time.Second
)

// readErrors reads the errors of the queues in which an attempt has ever failed.
func (r *reader) readErrors(ctx context.Context) (bool, error) {
	period := time.Now().Truncate(errorsPeriod) // so that the queues share calls
	old := filter(r.queues, func(q *queueState) bool {
		return !q.Broken && q.Totals.Failed+q.Totals.Stalled > 0 && !q.errorsAt.Equal(period)
	})
	if len(old) == 0 {
		return false, nil
	}
	slices.SortStableFunc(old, func(a, b *queueState) int { return a.errorsAt.Compare(b.errorsAt) })
	old = first(old, queuesPerCall)
	lists, err := survey(ctx, r.store, "errors", old, []string{"kinderrors", "worked"}, slices.Repeat([]any{manyErrors}, len(old))...)
	for i, q := range old[:len(lists)] {
		failing := map[string]historystore.Errors{}
		for kind, value := range parseHash(lists.List(i)) {
			if e := historystore.ParseErrors(value); e.AreOfSeveralJobs() {
				failing[kind] = e
			}
		}
		if len(failing) > 0 && err == nil {
			kinds := slices.Collect(maps.Keys(failing))
			q.failingJobs, err = historystore.Of(r.store).CountKinds(ctx, q.Name, kinds, q.failingJobs)
		}
		q.errorsAt, q.errors = period, failing
	}
	return true, err
}

// failingKinds returns a symptom for each kind of a queue whose attempts have all failed for at least a minute.
//
// The symptom ends with a completion, or when no job of the kind is left that could complete. If the jobs are dead,
// the rule for dead jobs takes over, unless they are too few for that rule.
func (s *Snapshot) failingKinds(q *Queue) (all []symptom) {
	for _, kind := range slices.Sorted(maps.Keys(q.errors)) {
		e, died := q.errors[kind], int64(0)
		for _, g := range s.Dead {
			if g.Queue == q.Name && g.Kind == kind {
				died += g.LastHour
			}
		}
		hasOpenJobs := q.open() > 0 && (q.failingJobs.Jobs[kind] > 0 || q.failingJobs.IsPartial)
		hasUnreportedDeaths := died > 0 && died < manyDead && !isQuiet(q)
		if s.At.Add(q.Ahead).Sub(e.First) >= failingAfter && (hasOpenJobs || hasUnreportedDeaths) {
			all = append(all, symptom{key: failingKindKey(kind), queue: q.Name, kind: kind, errors: &e})
		}
	}
	return all
}

func (s *Snapshot) onlyErrors(y symptom) Problem {
	selection := "-q " + y.queue + " -k " + y.kind
	return Problem{
		Rule: RuleFailing, Title: fmt.Sprintf("Every attempt of kind %s in %s fails.", y.kind, y.queue),
		Detail: fmt.Sprintf("%s have failed within %s, and none has completed. The last error is “%s”.",
			count(y.errors.Count, "attempt"), span(s.At.Add(s.Ahead(y.queue)).Sub(y.errors.First)), y.errors.Text),
		Advice: "remove the cause of that error; then, to run the retries at once: kelpie jobs reschedule " + selection +
			" --failed yes --delay 0; to give the jobs up: kelpie jobs cancel " + selection,
	}
}
