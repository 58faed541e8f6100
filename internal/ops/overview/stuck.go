package overview

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// A single job can wait for hours in a queue whose counts look normal. Package stuck can find such jobs and say
// what they wait for. The reader runs that search through each queue in the background. The rule here reports what
// it finds, unless another problem of the queue already explains the wait.

// searchPeriod is the time between two searches of a queue for stuck jobs.
const searchPeriod = 10 * time.Second

// readStuck does one step of the search in one queue. The first search of a queue runs as fast as it can. Later
// searches of a queue take at most one step in each poll. With many queues they are repeated less often, so that
// all queues together need about two steps a second.
func (r *reader) readStuck(ctx context.Context) (bool, error) {
	var next *queueState
	period := min(max(searchPeriod, time.Duration(len(r.queues))*time.Second/2), longestAge/2)
	for _, q := range r.queues {
		switch age := r.known.At.Sub(q.searchedAt).Abs(); {
		case q.Broken || q.Counting:
		case q.open() == 0:
			q.search, q.stuck = stuck.Search{}, nil
		case q.search.Done() && age < period && (age < pollInterval/2 || !q.search.GoesOn() && (q.stuck == nil && q.search.Suspects < manySuspects || q.version == q.searchedFor)):
		case q.searchFailed && age < period:
		case next == nil || q.searchedAt.Before(next.searchedAt):
			next = q
		}
	}
	if next == nil {
		return false, nil
	}
	err := next.search.Step(ctx, r.store, r.known.Served, next.Name)
	next.stuck, next.searchedAt, next.searchedFor, next.searchFailed = next.search.Found, r.known.At, next.version, err != nil
	return true, err
}

// searchAgain makes the reader check stuck jobs, unserved kinds and moves again at once. It is called after an
// operator's action, so that a solved problem disappears quickly.
func (r *reader) searchAgain() {
	if r.known.Flows.stuck != nil {
		r.flowSearch.at = time.Time{}
	}
	for _, q := range r.queues {
		q.unservedAt, q.movesAt = time.Time{}, time.Time{}
		if len(q.errors) > 0 {
			q.errorsAt = time.Time{}
		}
		if q.stuck != nil {
			q.searchedAt = time.Time{}
		}
	}
}

// stuckProblems returns one problem for each queue and cause, unless one of the other problems already reports that
// cause.
func (s *Snapshot) stuckProblems(others []Problem) (all []Problem) {
	for _, q := range s.Queues {
		listed := map[stuck.Cause]bool{}
		for _, w := range q.stuck {
			same := func(p Problem) bool { return p.Queue == q.Name && covers(p, w.Cause) }
			if !q.Away && !listed[w.Cause] && !slices.ContainsFunc(others, same) {
				p := Problem{Key: fmt.Sprintf("%s:%s:%s", RuleStuck, q.Name, w.Cause), Rule: RuleStuck, Action: ActionJob, Queue: q.Name}
				s.explainStuck(&p, q)
				all = append(all, p)
			}
			listed[w.Cause] = true
		}
	}
	return all
}

// covers reports whether a problem of a queue already names a cause.
func covers(p Problem, cause stuck.Cause) bool {
	switch cause {
	case stuck.Paused:
		return p.Rule == RulePaused && p.Action == ActionResume
	case stuck.GroupPaused:
		return p.Rule == RulePaused && p.Action == ActionGroups
	case stuck.NoNode, stuck.NoHandler:
		return p.Rule == RuleUnserved
	case stuck.Blocked:
		return p.Rule == RuleBlocked
	case stuck.Suspect:
		return p.Rule == ruleSuspects
	case stuck.Lane:
		return p.Rule == RuleLanes && p.Jobs > 0
	case stuck.Worker:
		isBehind := p.Rule == RuleBehind && p.Action == ActionQueue
		isDrained := p.Rule == RuleUnserved && p.Action == ActionNodes
		return isBehind || isDrained || p.Rule == RuleStalled
	case stuck.Overdue:
		return p.Rule == RuleStalled
	}
	return false
}

// explainStuck sets the texts of p. They describe the oldest stuck job with the cause that ends p.Key.
func (s *Snapshot) explainStuck(p *Problem, q *Queue) {
	same := filter(q.stuck, func(w stuck.Wait) bool { return strings.HasSuffix(p.Key, ":"+string(w.Cause)) })
	w := same[0]
	subject, others := fmt.Sprintf("Job %s of kind %s", w.Job, w.Kind), view.Map(same[1:], func(w stuck.Wait) string { return w.Job })
	p.Job, p.Jobs, p.Detail, p.Advice = cmp.Or(w.Head, w.Job), int64(len(same)), "It waits for "+w.For+".", w.Advice
	switch {
	case w.Cause.OfGroup():
		subject, others, p.Jobs = "Group "+w.Group, view.Map(same[1:], func(w stuck.Wait) string { return w.Group }), 0
		for _, one := range same {
			p.Jobs += one.Behind
		}
		p.Detail = fmt.Sprintf("It has %s, and waits for %s.", count(w.Behind, "waiting job"), w.For)
	case w.Cause == stuck.Worker:
		why, advice := s.whyWaiting(q)
		p.Detail, p.Advice = p.Detail+" "+why, cmp.Or(advice, w.Advice)
	}
	p.Title = fmt.Sprintf("%s in %s has not advanced for %s.", subject, q.Name, span(w.Age))
	if w.Cause == stuck.Interrupted {
		p.Title = fmt.Sprintf("%s in %s was interrupted %d times without progress.", subject, q.Name, w.Interruptions)
		p.Detail = "It starts from the same point after each stop of its node or worker, and waits for " + w.For + "."
	}
	if len(others) > 3 {
		p.Detail += " The same holds for " + strings.Join(others[:3], ", ") + " and others."
	} else if len(others) > 0 {
		p.Detail += " The same holds for " + strings.Join(others, ", ") + "."
	}
	s.noteFullRedis(p)
}
