package jobrun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// This file implements Once, which runs a part of a handler and saves its result, so that later attempts skip
// that part. For example, a handler calls Once("charge") and then Once("ship"). If "ship" fails, the next
// attempt gets the saved result of "charge", and does not charge again.
//
// Most of the file deals with calls in several goroutines. An attempt ends early when the job yields (yield.go)
// or waits for a signal. Both are errors that the handler returns, and an errgroup cancels the other goroutines
// at the first error. A function that was cancelled halfway would run again. So these errors are delayed until
// the running calls of Once have finished. Identifiers call a running call "open".

// Once returns the value that the job has saved under name. If there is none, Once calls f and saves the result.
// The comment of queue.Once explains it to users.
//
// An attempt may use each name only once, because a second call, as in a loop, would silently get the result of
// the first call. The name becomes free again if the call fails before f has succeeded.
func Once[T any](ctx context.Context, job Attempt, name string, f func(context.Context) (T, error)) (v T, err error) {
	i := job.info()
	var twice bool
	i.change(func(o *output) {
		twice = o.once[name]
		jobdata.PutEntry(&o.once, name, true)
	})
	if twice {
		return v, Discard(fmt.Errorf("once %s: an attempt can use a name only once; in a loop, add the number of the item%w", name, jobdata.BadInput))
	}
	hasSucceeded, found := false, false
	if !i.claim.knowsAsNew(ctx, name) {
		found, err = i.Load(ctx, name, &v)
	}
	switch {
	case err != nil || found:
	case i.claim == nil: // no attempt is running, so nothing is stored and the job cannot yield
		if v, err = f(ctx); err == nil {
			err = i.Save(ctx, name, v)
		}
	default:
		var isNew bool
		isNew, err = i.claim.callOnce(ctx, name, func(ctx context.Context) (_ any, err error) {
			v, err = f(ctx)
			hasSucceeded = err == nil
			if reflect.TypeFor[T]().Kind() == reflect.Interface {
				return &v, err // so that lossy.Check sees the interface
			}
			return v, err
		})
		if err == nil {
			err = i.claim.moveInTest(ctx, isNew)
		}
	}
	if err != nil && !hasSucceeded { // the handler may try again
		i.change(func(o *output) { delete(o.once, name) })
	}
	return v, err
}

// justAnswered is how long an answer of Redis counts as current. It is shorter than a call takes whose reply a
// replica must confirm, so a new read would not give fresher information.
const justAnswered = time.Millisecond

// knowsAsNew reports whether Once can skip its read from Redis, because the read would tell nothing: the job
// has not used the name, and Redis has just confirmed that the attempt still owns the job. Consecutive calls of
// Once then need one call to Redis each, instead of two.
//
// The shortcut applies only where a replica confirms each reply, which makes calls slow. c may be nil.
func (c *Claim) knowsAsNew(ctx context.Context, name string) (knows bool) {
	if c == nil || c.store == nil || !c.store.Sentinel.Confirms() || ctx.Err() != nil || jobdata.CheckName("name", name) != nil {
		return false
	}
	c.change(func(o *output) {
		_, waits := o.seen.Waits[name]
		isUsed := waits || o.written[name] || o.seen.Values[name] != nil || o.seen.Signals[name] != nil
		knows = o.hasRead && !isUsed && time.Since(o.answeredAt) < justAnswered
	})
	return knows
}

// callOnce calls f and saves its result. It does not call f if the job must yield first, or could not save one
// more value. If the result is too large or not JSON, callOnce records only that f has run (onceunstored.go),
// except in a user's test, where it returns the error.
func (c *Claim) callOnce(ctx context.Context, name string, f func(context.Context) (any, error)) (isNew bool, _ error) {
	if err := c.openOnce(ctx, name); err != nil {
		c.awaitOnces(ctx)
		return false, err
	}
	defer c.closeOnce(name)
	given, ctx := ctx, c.outlastWait(ctx)
	v, err := callMarked(context.WithValue(ctx, inOnce{}, c), f)
	c.change(func(o *output) {
		if o.wait != nil {
			jobdata.PutEntry(&o.besideWait, name, endedOnce{given, err})
		}
	})
	if err != nil {
		return false, err
	}
	isNew, err = c.save(ctx, name, v)
	cannotBeStored := errors.Is(err, jobdata.ErrBadInput) || errors.Is(err, jobdata.ErrTooLarge)
	if _, isTest := c.runner.(TestRunner); !isTest && cannotBeStored {
		return c.saveUnstored(ctx, name, err)
	}
	return isNew, err
}

// openOnce registers a call of Once as running, or returns the error that the call must return instead of
// starting its function.
//
// If the job must yield while other calls are running, openOnce waits for these calls and then decides again.
// But the caller may itself be a part of one of them, in a goroutine that was not given the context of the
// outer function, and the two would wait for each other. So the wait is limited (beginWait), and after that
// limit the call starts as a nested call does.
func (c *Claim) openOnce(ctx context.Context, name string) (err error) {
	for isNested := c.isInOnce(ctx); ; {
		var ended chan struct{}
		var patience time.Duration
		c.change(func(o *output) {
			s := c.situation(o)
			move := cmp.Or(o.move, s.beforeOnce(false))
			switch {
			case move == nil || isNested:
				err = c.startOnce(ctx, o, name, s.Age)
			case !s.isOnceOpen || ctx.Err() != nil:
				err = move
				o.move, o.hasSkipped = move, true
			default:
				ended = o.oncesEnded
				patience = c.beginWait(o, s)
			}
		})
		if ended == nil {
			return err
		}
		if patience <= 0 {
			c.warn("once " + name + " has waited in vain for another Once, and starts: if it is inside of that one, pass on the context of its function")
			isNested = true
			continue
		}
		select {
		case <-ended:
		case <-ctx.Done():
		case <-time.After(min(patience, time.Second)): // check each second, because a stop shortens the wait
		}
	}
}

// beginWait returns how much longer a call of Once may wait for the running calls: until the oldest of them has
// run for longestStep.
//
// If the caller is nested in a running call, the wait uses up the time of that outer call. So the attempt gets
// extra time, but only once for each new value, so that an attempt without progress still times out.
func (c *Claim) beginWait(o *output, s situation) time.Duration {
	if !o.hasWaited {
		o.hasWaited = true
		c.giveExtraTime(o)
	}
	oldest := slices.Min(slices.Collect(maps.Values(o.openOnces)))
	return oldest + s.longestStep() - s.Age
}

// startOnce registers a call as running, and reserves room for its result. It refuses the call if the result
// could not be saved, because the function would then run again in each attempt. The caller must have locked o.
func (c *Claim) startOnce(ctx context.Context, o *output, name string, age time.Duration) error {
	switch noRoom := o.checkRoom(); {
	case o.wait != nil && ctx.Err() != nil && !isWait(context.Cause(ctx)):
		// The job is about to wait for a signal, and ctx has ended for another reason than that wait.
		// outlastWait would not keep the function alive, so the call is left to the attempt after the wait.
		return o.wait
	case len(MarkOf(c).AddsTo) > 0:
		return Discard(fmt.Errorf("once %s: %w", name, jobdata.ErrAddsJobs))
	case noRoom != nil:
		return Discard(fmt.Errorf("once %s was not called: %w; for many items, keep a cursor with Save", name, noRoom))
	}
	if len(o.openOnces) == 0 {
		o.oncesEnded = make(chan struct{})
	}
	jobdata.PutEntry(&o.openOnces, name, age)
	jobdata.PutEntry(&o.sizes, name, reserved)
	return nil
}

// closeOnce ends a call that startOnce has registered. It wakes the goroutines that wait for the last running
// call, and frees the reserved room if the call has saved no new value.
func (c *Claim) closeOnce(name string) {
	c.change(func(o *output) {
		delete(o.openOnces, name)
		if len(o.openOnces) == 0 {
			close(o.oncesEnded)
		}
		if o.sizes[name] == reserved {
			delete(o.sizes, name)
		}
	})
}

// awaitOnces waits until no call of Once is running, or ctx ends. Call it before returning an error that ends
// the attempt, because that error may cancel the context of the running calls. Inside a Once it returns
// immediately, because the caller would wait for itself.
func (c *Claim) awaitOnces(ctx context.Context) {
	for ctx.Err() == nil && !c.isInOnce(ctx) {
		var ended chan struct{}
		c.change(func(o *output) {
			if len(o.openOnces) > 0 {
				ended = o.oncesEnded
			}
		})
		if ended == nil {
			return
		}
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
}

// outlastWait returns the context for the function of a Once. If the job is about to wait for a signal, that
// context ignores a cancellation that the wait has caused, and still ends for any other reason.
//
// Suppose that one goroutine of an errgroup waits for the signal "approved", and another goroutine sends the
// request for approval in a Once. The error of WaitFor cancels the group's context. Without outlastWait the
// request would never be sent.
func (c *Claim) outlastWait(parent context.Context) context.Context {
	var waits bool
	c.change(func(o *output) { waits = o.wait != nil })
	if !waits || c.runner == nil {
		return parent
	}
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	context.AfterFunc(c.runner, func() { cancel(context.Cause(c.runner)) })
	context.AfterFunc(parent, func() {
		if cause := context.Cause(parent); !isWait(cause) {
			cancel(cause)
		}
	})
	return ctx
}

// endedOnce is a call of Once whose function returned after WaitFor had asked the handler to return. It
// contains the context that the handler gave to the call, and the function's error.
type endedOnce struct {
	ctx context.Context
	err error
}

// hiddenFailure returns the error of a Once that an errgroup has dropped, or nil. An errgroup returns only its
// first error, which may be the error of WaitFor. If the Once that sends the request has failed afterwards, the
// attempt must fail, or the job would wait for the answer to a request that it has not sent.
func (r *resuming) hiddenFailure() error {
	for _, call := range r.besideWait {
		if call.err != nil && isWait(context.Cause(call.ctx)) {
			return call.err
		}
	}
	return nil
}

// inOnce is the context key that marks the context of the function of a Once. Its value is the claim.
type inOnce struct{}

// callMarked only calls f. It exists to leave a frame on the stack, which isInOnce looks for.
//
//go:noinline
func callMarked(ctx context.Context, f func(context.Context) (any, error)) (any, error) {
	return f(ctx)
}

// markedEntry is the address of callMarked's code, by which isInOnce recognizes the frame.
var markedEntry = reflect.ValueOf(callMarked).Pointer()

// isInOnce reports whether the caller runs inside the function of a Once. The context normally shows that. But
// a closure may use the handler's context instead of the context that it was given, and would then wait for
// itself. So isInOnce also searches the goroutine's stack for callMarked.
func (c *Claim) isInOnce(ctx context.Context) bool {
	if ctx.Value(inOnce{}) == c {
		return true
	}
	var stack [128]uintptr
	return slices.ContainsFunc(stack[:runtime.Callers(2, stack[:])], func(pc uintptr) bool {
		f := runtime.FuncForPC(pc)
		return f != nil && f.Entry() == markedEntry
	})
}

// reserved stands in resuming.sizes for the result of a running Once, whose size is not known yet.
const reserved = -1

// checkRoom returns an error if the job has no room for the result of one more Once. It counts that result, and
// the result of each running call, as "null", because null is what Once saves if the real result does not fit.
func (r *resuming) checkRoom() error {
	sizes := map[string]int{}
	for name, value := range r.seen.Values {
		sizes[name] = len(value)
	}
	maps.Copy(sizes, r.sizes)
	names, size := len(r.seen.Signals)+len(r.seen.Waits), len("null")
	for name, n := range sizes {
		if n == reserved {
			n = len("null")
		}
		if !jobdata.IsKelpiesName(name) {
			names, size = names+1, size+n
		}
	}
	switch {
	case names >= jobdata.MaxNames:
		return jobdata.ErrTooManyNames
	case size > jobdata.MaxSaved:
		return jobdata.ErrValuesSize
	}
	return nil
}
