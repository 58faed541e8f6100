package fleet

import (
	"context"
	"hash/fnv"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// A node may leave a routine check of a queue only to nodes that would act on the result, which are the nodes that
// take the same kinds of jobs from that queue. This file finds those partners in the descriptions that all nodes
// publish, and computes this node's Share among them.
//
// Nodes also take turns at a request that they repeat because Redis keeps skipping jobs of some kinds. Each node
// lists a hash of such a request in its description (NodeInfo.Passing), and the nodes that list the same hash are
// partners.

const (
	passingFor = time.Second // a request stays listed this long after its next repetition was due
	maxPassing = 200         // the most requests that a node lists
)

// View says with which nodes a session takes turns. It is safe for concurrent use, but only one
// goroutine may call Update.
type View struct {
	session string
	counts  atomic.Pointer[counts]

	mu      sync.Mutex
	passing map[string]time.Time // by the hash of a request: until when it stays listed
}

// counts holds the shares that were computed from one copy of the descriptions.
type counts struct {
	from     *snapshot
	live     int // the number of live sessions at that time
	own      nodestore.NodeInfo
	queues   map[string]Share
	requests map[string]Share // by the values of NodeInfo.Passing
}

// NewView returns the view of a session. Until Update finds partners, the session counts as alone.
func NewView(session string) *View {
	v := &View{session: session, passing: map[string]time.Time{}}
	v.counts.Store(&counts{})
	return v
}

// Of returns the session's share among the nodes that take the same kinds from a queue.
func (v *View) Of(queue string) Share { return v.counts.Load().queues[queue] }

// Smallest returns the session's share in the queue that has the fewest nodes among the given queues.
func (v *View) Smallest(queues []string) (least Share) {
	for i, name := range queues {
		if share := v.Of(name); i == 0 || share.Nodes < least.Nodes {
			least = share
		}
	}
	return least
}

// Pass records that the session repeats a request for some kinds in a queue. It returns the pause before the next
// repetition, which is Share.Pause among the nodes that repeat the same request.
func (v *View) Pass(now time.Time, queue string, kinds []string, every, alone time.Duration) time.Duration {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(queue + "\n" + strings.Join(slices.Sorted(slices.Values(kinds)), "\n"))) // it never fails
	id := strconv.FormatUint(hash.Sum64(), 36)
	pause := v.counts.Load().requests[id].Shifted(queue).Pause(now, every, alone)
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, known := v.passing[id]; known || len(v.passing) < maxPassing {
		v.passing[id] = now.Add(pause + passingFor)
	}
	return pause
}

// Passing returns the hashes of the requests that the session repeats, for the description that the node publishes.
func (v *View) Passing(now time.Time) []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.passing, func(_ string, until time.Time) bool { return now.After(until) })
	return slices.Sorted(maps.Keys(v.passing))
}

// Update computes the shares again if the descriptions or the number of sessions have changed. live is the number
// of live sessions, and pulled is this session's current NodeInfo.Pulled. Update returns the queues that have lost
// at least half of their nodes. If the descriptions cannot be read, the session acts as if it were alone.
func (v *View) Update(ctx context.Context, d *Directory, live int, pulled map[string][]string) (shrunk map[string]bool) {
	before, after := v.counts.Load(), &counts{}
	if live > Few {
		if _, err := d.Read(ctx, v.maxAge(d, live, pulled)); err == nil {
			last := d.last.Load()
			if last == before.from && live == before.live {
				return nil
			}
			after = count(last, v.session, live)
		}
	}
	v.counts.Store(after)
	shrunk = map[string]bool{}
	for name, share := range before.queues {
		if share.IsShared() && 2*after.queues[name].Nodes <= share.Nodes {
			shrunk[name] = true
		}
	}
	return shrunk
}

// maxAge returns how old the descriptions may be. They are read at once if the number of nodes has changed by more
// than a quarter, soon after a smaller change or while the session repeats requests, and rarely otherwise.
func (v *View) maxAge(d *Directory, live int, pulled map[string][]string) time.Duration {
	known, own := len(d.Last()), v.counts.Load().own
	switch {
	case 4*max(live-known, known-live) > known:
		return 0
	case live != known, len(v.Passing(time.Now())) > 0, !maps.EqualFunc(pulled, own.Pulled, slices.Equal):
		return d.SharedAge()
	}
	return LongestAge(live)
}

// count computes the shares of a session. If sessions have ended since the snapshot, all of them may have been
// partners of this session, so count subtracts their number from each share.
func count(from *snapshot, session string, live int) *counts {
	c := &counts{from: from, live: live, queues: map[string]Share{}, requests: map[string]Share{}}
	at := slices.IndexFunc(from.nodes, func(n nodestore.NodeInfo) bool { return n.Session == session })
	if at < 0 {
		return c
	}
	c.own = from.nodes[at]
	shareAmong := func(isPartner func(*nodestore.NodeInfo) bool) (s Share) {
		for i := range from.nodes {
			n := &from.nodes[i]
			if i == at {
				s.rank = s.Nodes
			}
			if i == at || !n.Draining && isPartner(n) {
				s.Nodes++
			}
		}
		s.Nodes = max(s.Nodes-max(len(from.nodes)-live, 0), 1)
		return s
	}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(c.own.Queues)), maps.Keys(c.own.Pulled)) {
		if handles(&c.own, name) || len(c.own.Pulled[name]) > 0 {
			c.queues[name] = shareAmong(func(n *nodestore.NodeInfo) bool { return takeSame(&c.own, n, name) })
		}
	}
	for _, id := range c.own.Passing {
		c.requests[id] = shareAmong(func(n *nodestore.NodeInfo) bool { return slices.Contains(n.Passing, id) })
	}
	return c
}

func handles(n *nodestore.NodeInfo, name string) bool {
	_, serves := n.Queues[name]
	return serves && n.Workers > 0
}

// takeSame reports whether two nodes take the same kinds from a queue, both for their handlers and for their pull
// workers.
func takeSame(a, b *nodestore.NodeInfo, name string) bool {
	if handles(a, name) != handles(b, name) || !slices.Equal(a.Pulled[name], b.Pulled[name]) {
		return false
	}
	return !handles(a, name) || slices.Equal(a.Kinds, b.Kinds)
}
