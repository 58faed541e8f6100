package overview

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/queue"
)

// failingProblems is how many nodes and pull workers are named for one kind.
const failingProblems = 5

// breakerProblems names the nodes and pull workers that fail every job of a kind. If no other one
// does better or drains, it names only those that pause: the rule dead reports the rest.
func (s *Snapshot) breakerProblems() (all []Problem) {
	listed, ofKind := map[string]bool{}, map[string]int{}
	for _, open := range []bool{true, false} { // several nodes can report one worker
		for _, n := range s.Nodes {
			for _, b := range n.Breakers {
				p := failing(n.Name, b)
				if b.Open != open || !open && b.Others == 0 && !s.othersDrain(n.Name, b.Kind) || listed[p.Key] || ofKind[b.Kind] == failingProblems {
					continue
				}
				listed[p.Key] = true
				ofKind[b.Kind]++
				all = append(all, p)
			}
		}
	}
	return all
}

// othersDrain reports whether another node that has a handler for the kind drains.
func (s *Snapshot) othersDrain(name, kind string) bool {
	return slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Name != name && n.Draining && slices.Contains(n.Kinds, kind) })
}

func failing(node string, b queue.BreakerInfo) Problem {
	who, name, others := node, node, count(int64(b.Others), "other node")
	if b.Worker != "" {
		who, name, others = "Pull worker "+b.Worker, keyPart(b.Worker), count(int64(b.Others), "other worker")
	}
	p := Problem{
		Key: fmt.Sprintf("%s:%s:%s", RuleFailing, name, b.Kind), Rule: RuleFailing, Queue: b.Queue,
		Title: who + " fails every job of kind " + b.Kind, Detail: "The error is “" + b.Error + "”.",
		Advice: "remove the cause on that machine; it tries a job every 30 s, and works again when one completes",
	}
	switch {
	case !b.Open:
		p.Title += "."
		p.Detail += " It does not pause, because too few other nodes and workers take this kind. Jobs can die there."
		p.Advice = "remove the cause, or stop that worker"
		if b.Worker == "" {
			p.Advice = "kelpie nodes drain " + node
		}
	case b.Others == 0:
		p.Title += ", and pauses the kind."
		p.Detail += " No other node or worker does better."
		p.Advice = "look for a cause that all share, such as a database or bad jobs; the setting breaker with " + b.Kind + "=off ends the pause"
	default:
		p.Title += ", and leaves them to " + others + "."
	}
	return p
}
