package session

import (
	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// Operators want to see which pull workers are connected, and how many jobs each of them holds. Each node lists its
// workers in the description that it sends with its heartbeats. pull.Roster keeps that list, and this file supplies
// it with the session's leases and with the times at which workers were last heard.

// pullWorkers describes the workers that poll this node, or whose leases this session watches.
func (s *Session) pullWorkers() []nodestore.PullWorkersInfo {
	held := s.pulls.leases.held()
	for _, taken := range s.pulls.taken.Range {
		if h := taken.(pull.Held); h.Worker != "" {
			held = append(held, h)
		}
	}
	return s.leases.roster.Describe(held)
}

// held returns the worker and the queue of each lease.
func (o *openLeases) held() []pull.Held {
	o.mu.Lock()
	defer o.mu.Unlock()
	held := make([]pull.Held, 0, len(o.attempts))
	for l, a := range o.attempts {
		held = append(held, pull.Held{Worker: a.worker, Queue: l.Queue})
	}
	return held
}

// noteHeartbeat records that a worker is alive, if this session holds one of the leases in its heartbeat. A node
// that holds other leases of the worker learns of the heartbeat when it reads their reports from Redis.
func (l *leaseService) noteHeartbeat(beats []pull.Heartbeat) {
	s := l.current.Load()
	for _, b := range beats {
		if a := s.attemptOf(b.Lease); a != nil {
			l.roster.Heard(a.worker, 0)
			return
		}
	}
}
