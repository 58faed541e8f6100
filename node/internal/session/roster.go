package session

import (
	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/queue"
)

// pullWorkers describes the workers that poll this node, or whose leases this session watches.
func (s *Session) pullWorkers() []queue.PullWorkersInfo {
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

// noteHeartbeat notes the call of a worker if this session has one of its leases. The node that has
// the others learns of the call when it reads their reports.
func (l *leaseService) noteHeartbeat(beats []pull.Heartbeat) {
	s := l.current.Load()
	for _, b := range beats {
		if a := s.attemptOf(b.Lease); a != nil {
			l.roster.Heard(a.worker, 0)
			return
		}
	}
}
