package node

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// This file makes an attempt a store.Runner, which saves and moves need.

// Timing implements store.Runner.
func (a *attempt) Timing() store.Timing {
	s := a.session
	t := store.Timing{Age: time.Since(a.began), Left: time.Until(a.deadline()), IsLeaving: s.draining(), GraceLeft: s.node.cfg.DrainTimeout}
	if began := s.stopBegan.Load(); began != nil {
		t.GraceLeft -= time.Since(*began)
	}
	return t
}

// Renew implements store.Runner.
func (a *attempt) Renew() { a.renewedBy.Store(int64(time.Since(a.began))) }

func (a *attempt) deadline() time.Time { return a.ends.Add(time.Duration(a.renewedBy.Load())) }

// Warn implements store.Runner.
func (a *attempt) Warn(text string) {
	a.session.node.limiter.Do("handler of "+a.claim.Kind, func() {
		a.session.log.Warn().Str("job", a.claim.ID).Str("kind", a.claim.Kind).Msg(text)
	})
}
