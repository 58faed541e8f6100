package fleet

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// Directory is a node's one copy of the descriptions of all nodes. Each reader says how old they
// may be, and must not change them. It is safe for concurrent use.
type Directory struct {
	load    func(context.Context) ([]queue.NodeInfo, error)
	loading chan struct{} // one slot
	last    atomic.Pointer[snapshot]
}

type snapshot struct {
	nodes []queue.NodeInfo
	at    time.Time // before the call
}

// NewDirectory returns an empty directory that load fills.
func NewDirectory(load func(context.Context) ([]queue.NodeInfo, error)) *Directory {
	d := &Directory{load: load, loading: make(chan struct{}, 1)}
	d.last.Store(&snapshot{})
	return d
}

// Read returns descriptions that are at most maxAge old. Concurrent readers share a call.
func (d *Directory) Read(ctx context.Context, maxAge time.Duration) ([]queue.NodeInfo, error) {
	oldest := time.Now().Add(-maxAge)
	if last := d.last.Load(); !last.at.Before(oldest) {
		return last.nodes, nil
	}
	select {
	case d.loading <- struct{}{}:
		defer func() { <-d.loading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if last := d.last.Load(); !last.at.Before(oldest) {
		return last.nodes, nil
	}
	at := time.Now()
	nodes, err := d.load(ctx)
	if err == nil {
		d.last.Store(&snapshot{nodes, at})
	}
	return nodes, err
}

// Last returns the copy as it is, without a call.
func (d *Directory) Last() []queue.NodeInfo { return d.last.Load().nodes }

// Recent is Read for an event that may reach all nodes at once. Together they make 50 calls a second.
func (d *Directory) Recent(ctx context.Context) ([]queue.NodeInfo, error) {
	return d.Read(ctx, time.Duration(len(d.Last()))*20*time.Millisecond)
}

// SharedAge is the age for a reader that comes again and again on each node. Together they make
// three calls a second. It is 0 in a small cluster.
func (d *Directory) SharedAge() time.Duration {
	if nodes := len(d.Last()); nodes > Few {
		return time.Duration(nodes) * time.Second / Few
	}
	return 0
}

// LongestAge is the age for a cluster of so many nodes in which nothing seems to change.
func LongestAge(nodes int) time.Duration { return max(time.Minute, time.Duration(nodes)*time.Second) }
