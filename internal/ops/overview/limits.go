package overview

import (
	"slices"

	"github.com/kelpiehq/kelpie/internal/ops/limits"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// limitProblems warns that a queue may not have the limits that its operator expects. Nodes declare limits in their
// configuration. Live nodes can disagree about a limit, and a limit stays in force after its app is gone. Package
// limits finds both cases, and this function converts them to problems, at most one for each queue.
func (s *Snapshot) limitProblems(isGone func(app string) bool) (all []Problem) {
	var live []nodestore.NodeInfo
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
