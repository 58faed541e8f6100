package session

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/limits"
	"github.com/kelpiehq/kelpie/node/internal/conns"
)

// limitsLoop keeps the declared limits in force until ctx ends. A node with limits claims nothing
// before the first step has ended. Without an app it makes no calls.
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
