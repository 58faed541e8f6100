package api

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

// A token is checked when a request arrives, but some requests last long: a poll for jobs, a wait for a result, an
// upload or an event stream. If an operator revokes the token meanwhile, such a request must end too. These
// functions check the token again while the request is open.

// checkToken checks the caller again, because its token may have been changed or revoked, or may have expired.
func (c *call) checkToken() error {
	if err := c.identify(); err != nil {
		return err
	}
	return c.checkRole()
}

// whileAllowed returns a context for a long wait, and checks the caller's token every second. The context ends when
// a check fails, and refusalOf then says why. A wait of under a second starts no goroutine.
func (c *call) whileAllowed(parent context.Context) (ctx context.Context, end func()) {
	if c.caller.IsUser || c.caller.Name == access.OpenName {
		return parent, func() {}
	}
	ctx, cancel := context.WithCancelCause(parent)
	// a separate call, so that the checks do not change c.caller
	again := &call{service: c.service, route: c.route, r: c.r}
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
