package api

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

// checkToken checks the caller again: its token may have been changed or revoked, or have expired.
func (c *call) checkToken() error {
	if err := c.identify(); err != nil {
		return err
	}
	return c.checkRole()
}

// whileAllowed returns a context for a long wait. It ends when the token fails, and refusalOf
// then says why. A short wait starts no goroutine.
func (c *call) whileAllowed(parent context.Context) (ctx context.Context, end func()) {
	if c.caller.IsUser || c.caller.Name == access.OpenName {
		return parent, func() {}
	}
	ctx, cancel := context.WithCancelCause(parent)
	again := &call{service: c.service, route: c.route, r: c.r} // the handler keeps its own caller
	timer := time.AfterFunc(pollInterval, func() {
		for tick := time.Tick(pollInterval); ctx.Err() == nil; {
			if err := again.checkToken(); err != nil {
				cancel(err)
			}
			select {
			case <-tick:
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() { timer.Stop(); cancel(nil) }
}

// refusalOf returns the problem that has ended a context of whileAllowed, or nil.
func refusalOf(ctx context.Context) error {
	if p, ok := errors.AsType[*problem](context.Cause(ctx)); ok {
		return p
	}
	return nil
}
