package node

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	leaveToNodesFor = 5 * time.Second
	askAgainAfter   = time.Second // whether somebody takes a kind

	// A claim looks past so many jobs of other kinds, or past store.MaxBatchBytes of them.
	lookAhead, lookAheadInGroup = 500, 20
)

// foreignKinds remembers for a moment who takes the kinds that have no handler here. If pull workers
// or other nodes do, this node leaves such jobs in their place, and stops claiming them. Only a
// fetcher's loop uses it.
type foreignKinds struct {
	kinds   map[string]*foreignKind
	handled map[string]bool // the kinds for which running nodes of the queue had a handler at readAt
	readAt  time.Time
}

type foreignKind struct {
	pulled, handled bool
	until           time.Time
	jobSize         int  // bytes, of the last one
	inTheWay        bool // its jobs may hide those that this node can run
}

// isLeft reports whether jobs of the kind stay in their place. k may be nil.
func (k *foreignKind) isLeft() bool { return k != nil && (k.pulled || k.handled && !k.inTheWay) }

// leaves reports whether the job of a claim is left to others. If not, the caller postpones it.
func (f *foreignKinds) leaves(client *queue.Client, c *queue.Claim, now time.Time) bool {
	k := f.kinds[c.Kind]
	if k == nil && len(f.kinds) < manyKinds {
		k = f.lookUp(client, c, now)
		f.remember(c.Kind, k)
	}
	if k != nil {
		k.jobSize = len(c.Payload)
	}
	return k.isLeft()
}

func (f *foreignKinds) remember(kind string, k *foreignKind) {
	if f.kinds == nil {
		f.kinds = map[string]*foreignKind{}
	}
	f.kinds[kind] = k
}

// lookUp asks Redis who takes the kind of a claim. Unless pull workers do, it marks the kind as
// unserved, so that a new node ends the delay of postponed jobs.
func (f *foreignKinds) lookUp(client *queue.Client, c *queue.Claim, now time.Time) *foreignKind {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if pulled, _ := client.Store().IsPulled(ctx, c.Queue, c.Kind); pulled {
		return &foreignKind{pulled: true, until: now.Add(announceEvery)}
	}
	_ = client.Store().MarkUnserved(ctx, c.Queue, c.Kind) // without the mark a job waits for its whole delay
	if now.Sub(f.readAt) >= askAgainAfter {
		nodes, _ := client.Nodes(ctx) // without them the job is postponed
		f.handled, f.readAt = handledKinds(nodes, c.Queue), now
	}
	if f.handled[c.Kind] {
		return &foreignKind{handled: true, until: now.Add(leaveToNodesFor)}
	}
	return &foreignKind{until: f.readAt.Add(askAgainAfter)}
}

// handledKinds returns the kinds that nodes can start from a queue.
func handledKinds(nodes []queue.NodeInfo, name string) map[string]bool {
	kinds := map[string]bool{}
	for _, n := range nodes {
		if _, serves := n.Queues[name]; serves && n.Workers > 0 && !n.Draining {
			for _, kind := range n.Kinds {
				kinds[kind] = true
			}
		}
	}
	return kinds
}

// replied notes whether the jobs of other nodes are so many that a claim cannot look past them.
// Those nodes are busy then, and this one postpones such jobs to reach its own.
func (f *foreignKinds) replied(r *store.FetchReply) {
	most := lookAhead
	if r.Again > 0 {
		most = lookAheadInGroup
	}
	for kind, k := range f.kinds {
		hidden := r.Backlog > min(most, store.MaxBatchBytes/(k.jobSize+1)+1)
		k.inTheWay = hidden && (k.inTheWay || len(r.Claims) == 0 && slices.Contains(r.Passed, kind))
	}
}

// hasAll reports that there are kinds, and that others take all of them.
func (f *foreignKinds) hasAll(kinds []string) bool {
	return len(kinds) > 0 && !slices.ContainsFunc(kinds, func(kind string) bool { return !f.kinds[kind].isLeft() })
}

// exclude adds the kinds that are left to others to the limits of a request.
func (f *foreignKinds) exclude(limits map[string]int) map[string]int {
	maps.DeleteFunc(f.kinds, func(_ string, k *foreignKind) bool { return time.Now().After(k.until) })
	for kind, k := range f.kinds {
		if k.isLeft() {
			if limits == nil {
				limits = map[string]int{}
			}
			limits[kind] = 0
		}
	}
	return limits
}
