package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
)

// unstoredName is the saved value that lists the calls of Once whose results could not be stored.
// Their values are null.
const unstoredName = "kelpie.unstored"

// Once calls f unless the job has saved a value under this name, and saves its result. See queue.Once.
func Once[T any](ctx context.Context, job Attempt, name string, f func(context.Context) (T, error)) (v T, err error) {
	i, twice := job.info(), false
	i.change(func(o *output) { twice = o.once[name]; put(&o.once, name, true) })
	if twice {
		return v, Discard(fmt.Errorf("once %s: an attempt can use a name only once; in a loop, add the number of the item%w", name, BadInput))
	}
	hasSucceeded := false
	found, err := i.Load(ctx, name, &v)
	switch {
	case err != nil:
	case found:
		i.claim.warnIfUnstored(name)
	case i.claim == nil:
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

// callOnce calls f and saves its result, unless the job must move first or has no room.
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
			put(&o.besideWait, name, endedOnce{given, err})
		}
	})
	if err != nil {
		return false, err
	}
	isNew, err = c.save(ctx, name, v)
	if _, isTest := c.runner.(TestRunner); !isTest && (errors.Is(err, ErrBadInput) || errors.Is(err, ErrTooLarge)) {
		return c.saveUnstored(ctx, name, err)
	}
	return isNew, err
}

// openOnce counts a call as open, or returns why its function must not start.
func (c *Claim) openOnce(ctx context.Context, name string) (err error) {
	isNested, addsJobs := c.isInOnce(ctx), len(MarkOf(c).AddsTo) > 0
	c.change(func(o *output) {
		if o.move == nil {
			o.move = c.situation(o).beforeOnce(isNested)
		}
		switch noRoom := o.checkRoom(); {
		case o.move != nil && !isNested:
			err, o.hasSkipped = o.move, true
		case o.wait != nil && ctx.Err() != nil && !isWait(context.Cause(ctx)):
			err = o.wait
		case addsJobs:
			err = Discard(fmt.Errorf("once %s: %w", name, errAddsJobs))
		case noRoom != nil:
			err = Discard(fmt.Errorf("once %s was not called: %w; for many items, keep a cursor with Save", name, noRoom))
		default:
			if o.openOnces++; o.openOnces == 1 {
				o.oncesEnded = make(chan struct{})
			}
			put(&o.sizes, name, reserved)
		}
	})
	return err
}

func (c *Claim) closeOnce(name string) {
	c.change(func(o *output) {
		if o.openOnces--; o.openOnces == 0 {
			close(o.oncesEnded)
		}
		if o.sizes[name] == reserved {
			delete(o.sizes, name)
		}
	})
}

// awaitOnces waits until no call of Once is open. An error that ends the attempt must not come
// earlier, since it may cancel the context of those calls. Inside of a Once it returns at once.
func (c *Claim) awaitOnces(ctx context.Context) {
	for ctx.Err() == nil && !c.isInOnce(ctx) {
		var ended chan struct{}
		c.change(func(o *output) {
			if o.openOnces > 0 {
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

// outlastWait returns a context that does not end because another goroutine of the job waits for a
// signal. An errgroup would else cancel the step that asks for that signal.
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

// endedOnce is a call whose function has returned after a wait had begun.
type endedOnce struct {
	ctx context.Context
	err error
}

// hiddenFailure returns the error of a Once that an errgroup has dropped, because a wait came first.
// The job would else wait for the answer to a question that it has not sent.
func (r *resuming) hiddenFailure() error {
	for _, call := range r.besideWait {
		if call.err != nil && isWait(context.Cause(call.ctx)) {
			return call.err
		}
	}
	return nil
}

// inOnce is the key of the claim in the context of the function of a Once.
type inOnce struct{}

// callMarked leaves a frame on the stack, which isInOnce looks for.
//
//go:noinline
func callMarked(ctx context.Context, f func(context.Context) (any, error)) (any, error) {
	return f(ctx)
}

var markedEntry = reflect.ValueOf(callMarked).Pointer()

// isInOnce reports whether the caller is the function of a Once. It also reads the stack, since a
// closure may use the handler's context in place of its own. It would then wait for itself.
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

// reserved is the size of the value of an open Once.
const reserved = -1

// checkRoom returns why the job could not save null under one more name, after the open calls have.
func (r *resuming) checkRoom() error {
	names, size := len(r.sizes)+len(r.seen.Signals)+len(r.seen.Waits), len("null")
	for _, n := range r.sizes {
		if n == reserved {
			n = len("null")
		}
		size += n
	}
	for name, value := range r.seen.Values {
		if r.sizes[name] == 0 {
			names, size = names+1, size+len(value)
		}
	}
	switch {
	case names >= MaxNames:
		return errTooManyNames
	case size > MaxSaved:
		return errValuesSize
	}
	return nil
}

// saveUnstored saves null in place of a result, so that the function is not called again.
func (c *Claim) saveUnstored(ctx context.Context, name string, why error) (isNew bool, err error) {
	if isNew, err = c.save(ctx, name, nil); err != nil {
		return false, err
	}
	c.warn(fmt.Sprintf("the result of once %s was not stored, so later attempts get null: %v", name, why))
	o := c.output.Load()
	o.listingUnstored.Lock()
	defer o.listingUnstored.Unlock()
	if s, err := c.read(ctx); err == nil {
		_, _ = c.save(ctx, unstoredName, append(unstoredOf(s), name)) // without room, only a later warning is lost
	}
	return isNew, nil
}

func (c *Claim) warnIfUnstored(name string) {
	var s Saved
	c.change(func(o *output) { s = o.seen })
	if slices.Contains(unstoredOf(s), name) {
		c.warn(fmt.Sprintf("once %s returns null or its zero value: an earlier attempt called its function, but could not store the result", name))
	}
}

func unstoredOf(s Saved) (names []string) {
	_ = json.Unmarshal(s.Values[unstoredName], &names) // most jobs have none
	return names
}
