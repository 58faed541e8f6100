package session

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
)

// leaseWatch runs a function once: when its attempt has ended, or after a delay. Most leases are
// settled sooner. endLease then calls it, and they need no goroutine.
type leaseWatch struct {
	cancel context.CancelCauseFunc // only ends the context of the attempt
	watch  func()
	timer  *time.Timer
	isSet  atomic.Bool // watch and timer are
	begun  atomic.Bool
}

// addWatch lets a.cancel start the watch: context.AfterFunc would double the memory of a lease.
// No other goroutine may have the attempt yet.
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

// watchLease sets the function of the watch. The attempt may have ended already.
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

// endLease ends an attempt if this session has it. s may be nil.
func (s *Session) endLease(l pull.Lease, cause error) { s.attemptOf(l).endLease(cause) }

// endLease ends a leased attempt. a may be nil.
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

// openLeases has the attempts that a session has leased.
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
