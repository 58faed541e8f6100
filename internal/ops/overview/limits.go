package overview

import (
	"slices"

	"github.com/kelpiehq/kelpie/internal/ops/limits"
	"github.com/kelpiehq/kelpie/queue"
)

// limitProblems finds the declared limits about which live nodes disagree, and those of apps that
// are gone. A queue has at most one such problem.
func (s *Snapshot) limitProblems(isGone func(app string) bool) (all []Problem) {
	var live []queue.NodeInfo
	for _, n := range s.Nodes {
		if n.State != Dead {
			live = append(live, n.NodeInfo)
		}
	}
	if live == nil {
		return nil
	}
	found := limits.Problems(live, s.At)
	for _, q := range s.Queues {
		p, abandoned := limits.Abandoned(q.QueueInfo, isGone)
		if abandoned && !slices.ContainsFunc(found, func(other limits.Problem) bool { return other.Queue == q.Name }) {
			found = append(found, p)
		}
	}
	for _, p := range found {
		all = append(all, Problem{Rule: RuleLimits, Queue: p.Queue, Title: p.Title, Detail: p.Detail, Advice: p.Advice})
	}
	return all
}
