package nodestore

import (
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Served tells which queues and kinds (job types) the live nodes serve, so that you can find jobs that no node
// will run. ServedBy creates it. The zero value stands for a cluster without nodes.
type Served struct {
	breakers []BreakerInfo // the open circuit breakers of kinds that no other node or worker runs well
	nodes    int
	unknown  bool                // a node has not described itself yet: it may serve anything
	nodesOf  map[string]int      // by queue: how many nodes serve it
	kinds    map[queueKind]bool  // true if a node of the queue has a handler or a pull worker for the kind
	refused  map[string][]string // by queue: the kinds of jobs that a node has received without having a handler
}

type queueKind struct{ queue, kind string }

// ServedBy returns what the given nodes serve. Pass it the result of Store.Nodes. A draining node counts too,
// because it takes jobs again when it resumes or restarts.
func ServedBy(nodes []NodeInfo) Served {
	s := Served{nodes: len(nodes), nodesOf: map[string]int{}, kinds: map[queueKind]bool{}, refused: map[string][]string{}}
	for _, n := range nodes {
		s.unknown = s.unknown || n.Queues == nil
		for queue := range n.Queues {
			s.nodesOf[queue]++
			for _, kind := range n.Kinds {
				s.kinds[queueKind{queue, kind}] = true
			}
		}
		for queue, kinds := range n.Pulled {
			if _, counted := n.Queues[queue]; !counted {
				s.nodesOf[queue]++
			}
			for _, kind := range kinds {
				s.kinds[queueKind{queue, kind}] = true
			}
		}
		for _, b := range n.Breakers {
			if b.Open && b.Others == 0 {
				s.breakers = append(s.breakers, b)
			}
		}
		for queue, kinds := range n.Unserved {
			s.refused[queue] = append(s.refused[queue], kinds...)
		}
	}
	return s
}

// Nodes returns the number of live nodes.
func (s Served) Nodes() int { return s.nodes }

// NodesOf returns how many nodes serve the queue.
func (s Served) NodesOf(queue string) int { return s.nodesOf[queue] }

// Queue reports whether a node serves the queue. It is also true while a new node has not
// reported its queues yet.
func (s Served) Queue(name string) bool { return s.unknown || s.nodesOf[name] > 0 }

// Kind reports whether a node of the queue has a handler or a pull worker for the kind. It is also true
// while a new node has not reported its kinds yet.
func (s Served) Kind(queue, kind string) bool {
	return s.unknown || s.kinds[queueKind{queue, kind}] || s.kinds[queueKind{queue, jobdata.AnyKind}]
}

// Breaker returns an open circuit breaker that pauses a kind in a queue, provided that no other node or pull
// worker of the queue runs the kind without failing. Otherwise it returns nil.
func (s Served) Breaker(queue, kind string) *BreakerInfo {
	if i := slices.IndexFunc(s.breakers, func(b BreakerInfo) bool { return b.Queue == queue && b.Kind == kind }); i >= 0 {
		return new(s.breakers[i])
	}
	return nil
}

// UnservedKinds returns, in alphabetical order, the kinds of which the queue has had jobs in the last few
// minutes, but for which no node of the queue has a handler or a pull worker.
func (s Served) UnservedKinds(queue string) []string {
	kinds := slices.DeleteFunc(slices.Clone(s.refused[queue]), func(kind string) bool { return s.Kind(queue, kind) })
	return slices.Compact(slices.Sorted(slices.Values(kinds)))
}
