package jobrun

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A handler is a user's code, so it may panic, end its goroutine, or ignore that its context has ended. The attempt
// needs a result in each of these cases. Claim.Run calls the handler, and turns each way in which it can end into
// an error. Claim.Judge then combines that error with the reason why the handler's context has ended. For example,
// a handler that returns "context canceled" because its node shuts down has not failed, so its job normally spends
// no attempt.

// Handler runs one attempt of a job, and returns nil if the job has succeeded. It receives the payload undecoded,
// so it can serve any kind (type) of job.
type Handler func(ctx context.Context, c *Claim) error

// Chain returns a Handler that calls h through the middleware. The first middleware is the outermost.
func Chain(h Handler, middleware []func(context.Context, *Info, func(context.Context) error) error) Handler {
	for _, around := range slices.Backward(middleware) {
		inner := h
		h = func(ctx context.Context, c *Claim) error {
			job := c.Info // a copy, so that middleware cannot change what the result is built from
			return around(ctx, &job, func(ctx context.Context) error { return inner(ctx, c) })
		}
	}
	return h
}

// Run calls the handler h and passes its error to done. A panic or runtime.Goexit in h becomes a PanicError. If the
// stored job cannot be parsed or has expired, Run does not call h, and passes an error that says so. Run always
// calls done on the calling goroutine, which exits afterwards if h has called runtime.Goexit.
func (c *Claim) Run(ctx context.Context, h Handler, done func(error)) {
	returned := false
	defer func() {
		if returned {
			return
		}
		err := error(&PanicError{Value: "the handler ended its goroutine (runtime.Goexit)"})
		if v := recover(); v != nil {
			err = &PanicError{Value: v, Stack: debug.Stack()}
		}
		c.finishOutput(ctx)
		done(err)
	}()
	err := c.handle(ctx, h)
	returned = true
	c.finishOutput(ctx)
	done(err)
}

// handle calls h, unless the job cannot be parsed or has expired.
func (c *Claim) handle(ctx context.Context, h Handler) error {
	if c.broken != nil {
		return Undecodable(c.broken)
	}
	if c.expired {
		return errExpired
	}
	err := h(ctx, c)
	if c.output.Load() != nil {
		err = c.afterHandler(err)
	}
	return err
}

// Judge decides the result of an attempt. err is the handler's error. cause is the reason why the handler's
// context ended, or nil. node is the name in the failure record.
//
// If err is not nil, and the node stopped the handler because of a shutdown or a lost session, Judge returns what
// Interrupted returns. There are two exceptions: a snooze or NoRoom always puts the job back into its queue, and a
// wait for a signal begins as usual. A panic in a method of err counts as a panic of the handler.
func (c *Claim) Judge(node string, cause, err error) (s *Result) {
	if err == nil {
		return &Result{Verb: jobdata.OutcomeComplete, claim: c}
	}
	defer func() {
		if v := recover(); v != nil {
			s = c.judge(node, cause, &PanicError{Value: v, Stack: debug.Stack()})
		}
	}()
	return c.judge(node, cause, err)
}

func (c *Claim) judge(node string, cause, err error) *Result {
	switch {
	case c.broken != nil:
		return c.Settle(node, err) // no handler has run, so the end of its context does not matter
	case errors.Is(cause, jobdata.ErrCancelled):
		return c.Released() // Redis has marked the job as cancelled, and ends it instead of releasing it
	case errors.Is(cause, jobdata.ErrShutdown), errors.Is(cause, jobdata.ErrSessionLost):
		if o, ok := errors.AsType[*handlerResult](err); ok && o.signal != "" {
			return c.waits(node, o)
		} else if ok && o.verb == jobdata.OutcomeSnooze {
			return c.Released()
		} else if ok && o.noRoom {
			return c.Settle(node, err)
		}
		return c.Interrupted(node, cause)
	case errors.Is(cause, jobdata.ErrTimeout) && !errors.Is(err, jobdata.ErrTimeout):
		return c.Settle(node, fmt.Errorf("%w: %w", jobdata.ErrTimeout, err))
	}
	return c.Settle(node, err)
}

// Overrun is how long a handler may go on after its context has ended, before
// the attempt is decided without it.
const Overrun = time.Second

// JudgeOverrun decides the result of an attempt whose handler keeps running although its context has ended with
// the given cause. After a shutdown or a lost session it returns nil, because the node or the sweeper (the leader
// among the nodes) takes the job back anyway.
func (c *Claim) JudgeOverrun(node string, cause error) *Result {
	switch {
	case errors.Is(cause, jobdata.ErrTimeout):
		return c.Settle(node, fmt.Errorf("%w and the handler ignores it: its slot stays taken until it returns", cause))
	case errors.Is(cause, jobdata.ErrCancelled):
		return c.Released()
	}
	return nil
}
