package session

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// Behind Sentinels, the master of Redis can change while a node runs, and for a while there may be no master at
// all. The Redis client follows the new master by itself. This file tells operators about the change. It also
// recognizes two bad states of a setup in which each reply waits for a replica: a node whose commands may arrive
// but are never confirmed, and an outage that lasts longer than a failover.

// failoverLoop logs each new master behind Sentinels, until ctx ends. If this node is the sweeper, it also writes
// the change to the audit log.
func (s *Session) failoverLoop(ctx context.Context) {
	st := store.Of(s.env.Redis.Data)
	if !st.Sentinel.IsUsed() {
		return
	}
	defer st.Sentinel.Watch()()
	logged, stored := st.Sentinel.Master(), ""
	for waits.Sleep(ctx, s.env.Heartbeat) {
		master := st.Sentinel.Master()
		if master == "" || !s.heartbeatsAnswered(time.Now()) {
			continue
		}
		if master != logged {
			s.log.Warn().Str("from", logged).Str("to", master).Msg("failover: Redis has a new master")
			logged, stored = master, ""
		}
		if master != stored && s.sweeper.Stats().Sweeping && st.NoteMaster(ctx, master) == nil {
			stored = master
		}
	}
}

// isDeaf reports whether Redis may be receiving the commands of this node, although no reply has been confirmed for
// most of a lease. One broken link between two of three machines can cause that. The node must then give up the
// sweeper's lock and stop its heartbeats, or it would keep its jobs from a node that can still work.
func (s *Session) isDeaf() bool {
	return s.leaseUncertain.Load() && store.Of(s.env.Redis.Control).Sentinel.Confirms()
}

// longOutage implements Runner.LongOutage.
func (s *Session) longOutage(now time.Time) error {
	st := store.Of(s.env.Redis.Control)
	if !st.Sentinel.Confirms() || min(s.lease.silentFor(now), now.Sub(s.born)) < st.Patience || s.redisUp(now) {
		return nil
	}
	return store.NotSent(errors.New("this node finds no master with a replica; kelpie machines says which machine is down or slow"))
}
