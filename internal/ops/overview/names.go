package overview

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

const ruleName Rule = "name"

// sharedNameFor is how long two nodes must have run side by side. After a crash, the old session
// is listed beside the new one for a while, but sends no heartbeats.
const sharedNameFor = 15 * time.Second

// nameProblems has a problem for each name that several running nodes have. A draining node does
// not count: its successor may have started already.
func (s *Snapshot) nameProblems() (all []Problem) {
	nodes := map[string]int{}
	for _, n := range s.Nodes {
		if n.State == Running && !n.Since.IsZero() && n.Heartbeat.Sub(n.Since) > sharedNameFor+2*time.Duration(n.HeartbeatMS)*time.Millisecond {
			nodes[n.Name]++
		}
	}
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		if nodes[name] > 1 {
			all = append(all, Problem{
				Key: "name:" + name, Rule: ruleName, Action: ActionNodes,
				Title:  fmt.Sprintf("%d running nodes have the name %s.", nodes[name], name),
				Detail: "A drain or a rolling restart cannot tell them apart.",
				Advice: "if they belong to different environments, such as staging and production, give each its own --prefix, or they run each other's jobs; " +
					"otherwise give each its own host name, --name or --instance (in Go: Config.Prefix, Config.Name or Config.Instance); then restart them",
			})
		}
	}
	return all
}
