package fleet

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// Each node publishes a description of itself in Redis, and several parts of a node need the descriptions of all
// nodes. If each part read them whenever it liked, the load on Redis would grow with the square of the number of
// nodes. So a node keeps one cached copy, and accepts an older copy the larger the cluster is.

// Directory is a node's cache of the descriptions of all nodes. Each reader says how old the descriptions may be,
// and must not change them. It is safe for concurrent use.
type Directory struct {
	load    func(context.Context) ([]nodestore.NodeInfo, error)
	loading chan struct{} // a lock, held during a call of load
	last    atomic.Pointer[snapshot]
}

type snapshot struct {
	nodes []nodestore.NodeInfo
	at    time.Time // when the call that read them began
}

// NewDirectory returns an empty directory that load fills.
func NewDirectory(load func(context.Context) ([]nodestore.NodeInfo, error)) *Directory {
	d := &Directory{load: load, loading: make(chan struct{}, 1)}
	d.last.Store(&snapshot{})
	return d
}

// Read returns descriptions that are at most maxAge old. Concurrent readers share a call.
func (d *Directory) Read(ctx context.Context, maxAge time.Duration) ([]nodestore.NodeInfo, error) {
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

// Last returns the cached descriptions, however old they are. It does not call Redis.
func (d *Directory) Last() []nodestore.NodeInfo { return d.last.Load().nodes }

// Recent is Read for an event that may affect all nodes at once. It accepts an age of 20 ms for each node, so that
// all nodes together make at most 50 calls a second.
func (d *Directory) Recent(ctx context.Context) ([]nodestore.NodeInfo, error) {
	return d.Read(ctx, time.Duration(len(d.Last()))*20*time.Millisecond)
}

// SharedAge returns the maxAge for a reader that runs repeatedly on every node. With 30 nodes it is 10 s, so that
// all nodes together make three calls a second. It is 0 for up to three nodes.
func (d *Directory) SharedAge() time.Duration {
	if nodes := len(d.Last()); nodes > Few {
		return time.Duration(nodes) * time.Second / Few
	}
	return 0
}

// LongestAge returns the maxAge for a cluster in which nothing seems to change: a second for each node, and at
// least a minute.
func LongestAge(nodes int) time.Duration { return max(time.Minute, time.Duration(nodes)*time.Second) }
