package session

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
)

// The node must watch each job that it has leased to a pull worker, in case the worker crashes or the job times
// out. A goroutine for each lease would be expensive, and most leases end within a second anyway. So the watch
// starts lazily: only when a lease has grown old or is cancelled. If the result arrives first, the caller that
// brings the result runs the watch's clean-up itself.
//
// This file also has the index by which a worker's later calls find their lease.

// leaseWatch runs a function exactly once: when its attempt has ended, or after a delay, whichever comes first.
type leaseWatch struct {
	cancel context.CancelCauseFunc // ends the context of the attempt without starting the watch
	watch  func()
	timer  *time.Timer
	isSet  atomic.Bool // the fields watch and timer have been set
	begun  atomic.Bool
}

// addWatch wraps a.cancel so that it also starts the watch. context.AfterFunc could do that, but would double the
// memory of a lease. Call addWatch before any other goroutine can see the attempt.
func (a *attempt) addWatch() {
	w := &leaseWatch{cancel: a.cancel}
	a.watch = w
	a.cancel = func(cause error) {
		w.cancel(cause)
		if w.isSet.Load() && !w.begun.Load() {
			go w.run()
		}
	}
}

// watchLease arranges that watch runs after delay, or when the attempt ends. The attempt may have ended already.
func watchLease(a *attempt, delay time.Duration, watch func()) {
	w := a.watch
	w.watch = watch
	w.timer = time.AfterFunc(delay, w.run)
	w.isSet.Store(true)
	if a.cause() != nil {
		go w.run()
	}
}

func (w *leaseWatch) run() {
	if !w.begun.Swap(true) {
		w.watch()
	}
}

// endLease ends the attempt of a lease if this session has it. s may be nil.
func (s *Session) endLease(l pull.Lease, cause error) { s.attemptOf(l).endLease(cause) }

// endLease ends a leased attempt. If its watch has not started yet, the watch runs on the caller's goroutine. a may
// be nil.
func (a *attempt) endLease(cause error) {
	switch {
	case a == nil:
	case a.watch.isSet.Load():
		a.watch.timer.Stop()
		a.watch.cancel(cause)
		a.watch.run()
	default:
		a.cancel(cause)
	}
}

// openLeases finds the attempts that a session has leased to pull workers by their lease.
type openLeases struct {
	mu       sync.Mutex
	attempts map[pull.Lease]*attempt
}

func (o *openLeases) add(a *attempt) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.attempts == nil {
		o.attempts = map[pull.Lease]*attempt{}
	}
	o.attempts[pull.LeaseOf(a.claim)] = a
}

func (o *openLeases) remove(a *attempt) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.attempts, pull.LeaseOf(a.claim))
}

// attemptOf returns the attempt of a lease if this session has it. s may be nil.
func (s *Session) attemptOf(l pull.Lease) *attempt {
	if s == nil {
		return nil
	}
	s.pulls.leases.mu.Lock()
	defer s.pulls.leases.mu.Unlock()
	return s.pulls.leases.attempts[l]
}
