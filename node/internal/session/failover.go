package session

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// failoverLoop logs each new master behind Sentinels, until ctx ends. The sweeper also writes it
// to the audit log.
func (s *Session) failoverLoop(ctx context.Context) {
	st := s.env.Redis.Data.Store()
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

// isDeaf reports that Redis may get the commands of this node, but no reply has been confirmed for
// most of a lease. One broken link between two of three machines does that. The node must then give
// up the lock and fall silent, or it would keep its jobs from the node that can still work.
func (s *Session) isDeaf() bool {
	return s.leaseUncertain.Load() && s.env.Redis.Control.Store().Sentinel.Confirms()
}

// longOutage implements Runner.LongOutage.
func (s *Session) longOutage(now time.Time) error {
	st := s.env.Redis.Control.Store()
	if !st.Sentinel.Confirms() || min(s.lease.silentFor(now), now.Sub(s.born)) < st.Patience || s.redisUp(now) {
		return nil
	}
	return store.NotSent(errors.New("this node finds no master with a replica; kelpie machines says which machine is down or slow"))
}
