package overview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// Each of the other rules looks for one known trouble. This file has the rule that catches what falls between them.
// It asks only whether a queue works: if due jobs have waited for two minutes, and no job has started or ended in that
// time, then a person must hear of it, whatever the cause is.

// RuleStalled names the problem of a queue that stands still.
const RuleStalled Rule = "stalled"

const stalledAfter = 2 * time.Minute

// explainingRules say why the jobs of a queue wait. If a queue has such a problem, "stalled" would add nothing.
var explainingRules = []Rule{RuleBroken, RuleUnserved, RulePaused, RuleLanes, ruleLeft, RuleLong}

// waited returns for how long a due job has waited that no limit of a group and no rate holds back.
func (q *Queue) waited() time.Duration { return max(q.OldestWaiting, -q.NextDue) }

// stalled checks a queue after all rules but the one for stuck jobs have run.
func (j *judgement) stalled(q *Queue) *Problem {
	// A claim in the future comes from a clock that was set back, and says nothing.
	sinceClaim := j.At.Add(q.Ahead).Sub(q.claimedAt).Abs()
	if !q.isQuiet || q.waited() < stalledAfter || sinceClaim < stalledAfter || j.isWaitIntended(q) {
		return nil
	}
	isExplained := slices.ContainsFunc(j.found, func(p Problem) bool {
		return p.Queue == q.Name && p.Action != ActionGroups && slices.Contains(explainingRules, p.Rule)
	})
	if isExplained || j.pausedKind(q) != "" {
		return nil
	}
	p := &Problem{
		Rule: RuleStalled, Action: ActionNodes, Jobs: q.Waiting,
		Title: fmt.Sprintf("Queue %s has stood still for %s.", q.Name, span(min(q.waited(), sinceClaim))),
	}
	j.explainStalled(p, q)
	return p
}

// isWaitIntended reports that a setting of the user, or workers that are busy with healthy jobs, explain the wait.
func (s *Snapshot) isWaitIntended(q *Queue) bool {
	if q.Paused || q.suspects > 0 { // suspects of crashes wait for their turn on purpose
		return true
	}
	nodes := filter(s.takersOf(q), func(n Node) bool { return n.State != Suspected })
	if len(nodes) == 0 || slices.ContainsFunc(nodes, func(n Node) bool { return n.Overrunning > 0 }) {
		return false
	}
	isBusy, _ := stuck.Busy(stuck.ServedBy(view.Map(nodes, func(n Node) nodestore.NodeInfo { return n.NodeInfo })), q.QueueInfo, q.oldestKind)
	isAtLimit := q.Limit > 0 && q.Active >= q.Limit
	isFinishing := areDrained(nodes) && slices.ContainsFunc(nodes, func(n Node) bool { return n.Active > 0 })
	return isAtLimit || isBusy || isFinishing || s.awaitsPullWorker(q, nodes)
}

// awaitsPullWorker reports that only pull workers take the jobs of a queue, and that none of them polls now. That
// happens in each restart of a single worker, which hands back its long job with the age that the job has. If no
// worker returns within a minute, the queue is reported as not served.
func (s *Snapshot) awaitsPullWorker(q *Queue, takers []Node) bool {
	const lastCallWithin = 3000 // ms
	isPolled := slices.ContainsFunc(s.Workers, func(w view.PullWorker) bool {
		return w.LastCallAgeMS < lastCallWithin && slices.Contains(w.Queues, q.Name) && q.isNextAmong(w.Kinds)
	})
	return !isPolled && !slices.ContainsFunc(takers, q.isRunBy)
}

// isNextAmong reports whether a list has the kind of the oldest waiting job. Any kind will do if that is unknown.
func (q *Queue) isNextAmong(kinds []string) bool {
	return slices.ContainsFunc(kinds, func(kind string) bool { return kind == jobdata.AnyKind || kind == cmp.Or(q.oldestKind, kind) })
}

// isRunBy reports whether a handler of a node takes the oldest waiting job.
func (q *Queue) isRunBy(n Node) bool {
	return n.Workers > 0 && n.Queues[q.Name] > 0 && q.isNextAmong(n.Kinds)
}

// takersOf returns the nodes that run the oldest waiting job of a queue, or lease it to a pull worker. Drained and
// silent nodes are included.
func (s *Snapshot) takersOf(q *Queue) []Node {
	return filter(s.Nodes, func(n Node) bool { return q.isRunBy(n) || q.isNextAmong(n.Pulled[q.Name]) })
}

func areDrained(nodes []Node) bool {
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(n Node) bool { return n.State != Draining })
}

func namesOf(nodes []Node) []string { return view.Map(nodes, func(n Node) string { return n.Name }) }

// explainStalled names the cause as far as the nodes have told it.
func (s *Snapshot) explainStalled(p *Problem, q *Queue) {
	takers := s.takersOf(q)
	silent := filter(takers, func(n Node) bool { return n.State == Suspected })
	hanging := filter(takers, func(n Node) bool { return n.Overrunning > 0 })
	why, advice := s.whyWaiting(q)
	switch {
	case len(silent) > 0:
		why = fmt.Sprintf("These nodes serve it, but send no heartbeat: %s.", firstNames(namesOf(silent)))
		advice = "start or restart " + firstNames(namesOf(silent)) + `; "kelpie doctor" on their machines checks the way to Redis`
	case len(hanging) > 0:
		why = fmt.Sprintf("Handlers that have timed out or were cancelled keep running, and occupy workers on %s.", firstNames(namesOf(hanging)))
		advice = "restart " + firstNames(namesOf(hanging)) + "; then change the handler so that it returns when its context ends"
	case len(takers) == 0:
		why, advice = "No node with workers and no pull worker takes its next job.", "start a node with workers or a pull worker for this queue"
	case q.Waiting == 0:
		why, advice = "The sweeper has not promoted them.", AdviceSweeper
	case advice == "":
		advice = `run "kelpie doctor", and look at the logs of ` + firstNames(namesOf(takers)) + " and of the pull workers; if these name no cause, restart them; to see what the jobs wait for: " +
			"kelpie jobs list -q " + q.Name + " --state waiting"
	}
	jobs := "Delayed jobs are overdue."
	if q.Waiting > 0 {
		jobs = backlog(q)
	}
	p.Detail, p.Advice = strings.Join([]string{jobs, why}, " "), advice
}
