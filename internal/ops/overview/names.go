package overview

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Operators address nodes by name, so two running nodes with the same name cannot be drained separately. A shared
// name can also mean that two environments, such as staging and production, use the same namespace by mistake.

const ruleName Rule = "name"

// sharedNameFor is how long two nodes must have run side by side before their name is reported. The wait is needed
// because, after a crash, a node's old session stays listed beside the new session for a while, although it sends
// no heartbeats.
const sharedNameFor = 15 * time.Second

// nameProblems returns a problem for each name that several running nodes share. A draining node does not count,
// because its successor may have started already.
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
