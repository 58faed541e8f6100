package session

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/limits"
	"github.com/kelpiehq/kelpie/node/internal/conns"
)

// limitsLoop writes the limits that the node's app declares in its code or configuration to Redis, and keeps them
// in force until ctx ends. Redis enforces those limits for all nodes, so they are checked again when they change or
// Redis has lost data.
//
// A node that declares limits claims no jobs until the first try to write them has ended, so that it does not
// exceed them at its start. A node without an app makes no calls.
func (s *Session) limitsLoop(ctx context.Context) {
	env := s.env
	for applier := (limits.Applier{Client: env.Redis.Data, Log: env.Log}); ; {
		var again <-chan time.Time
		if a := env.Declared(); a.App != "" {
			call, cancel := context.WithTimeout(ctx, conns.CallTimeout)
			a.Session = s.id
			wait, err := applier.Step(call, a)
			if cancel(); err != nil && ctx.Err() == nil {
				env.Redis.Warn("declare the limits", err)
			}
			again = time.After(wait)
		}
		if s.awaitsLimits.Swap(false) {
			s.enter(s.Phase()) // wakes the fetchers
		}
		select {
		case <-ctx.Done():
			return
		case <-again:
		case <-env.CheckLimits:
		}
	}
}
