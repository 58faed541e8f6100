package overview

import (
	"github.com/kelpiehq/kelpie/internal/limits"
	"github.com/kelpiehq/kelpie/queue"
)

// limitProblems finds the declared limits about which live nodes disagree.
func (s *Snapshot) limitProblems() (all []Problem) {
	var live []queue.NodeInfo
	for _, n := range s.Nodes {
		if n.State != Dead && n.App != "" {
			live = append(live, n.NodeInfo)
		}
	}
	for _, p := range limits.Problems(live, s.At) {
		all = append(all, Problem{Rule: RuleLimits, Queue: p.Queue, Title: p.Title, Detail: p.Detail, Advice: p.Advice})
	}
	return all
}
