// Package lifecycle coordinates the start and the stop of a node. A program may call Run, Start, Stop and Wait from
// different goroutines and in any order. The node must still run at most once, and each caller that waits must get
// the same result.
//
// The goroutine that runs the node calls [Life.Begin], works until the returned context ends, and calls [Life.End].
// Other goroutines call [Life.Stop] and [Life.Abort], and wait for [Life.Ended].
package lifecycle

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Life tracks the single run of a node, from its beginning to its result.
type Life struct {
	mu     sync.Mutex
	cancel context.CancelFunc // begins the drain; nil until the first Begin or Stop

	aborted   chan struct{}
	abortOnce sync.Once

	ended  chan struct{}
	result error // set before ended is closed
}

// New returns a life that has not begun.
func New() *Life { return &Life{aborted: make(chan struct{}), ended: make(chan struct{})} }

var errUsed = errors.New("this node has already been started or stopped, and a node runs only once: make a new node with node.New")

// Begin returns the context of the run, which ends with ctx or at Stop. It refuses a second run.
func (l *Life) Begin(ctx context.Context) (context.Context, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancel != nil {
		return nil, errUsed
	}
	ctx, l.cancel = context.WithCancel(ctx)
	return ctx, nil
}

// IsUsed reports whether Begin or Stop was called.
func (l *Life) IsUsed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cancel != nil
}

// Stop ends the context of the run. If no run has begun, Stop prevents one, and the caller must call End.
func (l *Life) Stop() (wasUnused bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancel == nil {
		l.cancel = func() {}
		return true
	}
	l.cancel()
	return false
}

// Abort cuts the drain short. It may be called several times.
func (l *Life) Abort() { l.abortOnce.Do(func() { close(l.aborted) }) }

// Aborted is closed by Abort.
func (l *Life) Aborted() <-chan struct{} { return l.aborted }

// AbortOn calls Abort when the channel is closed, until release is called. The channel may be nil.
func (l *Life) AbortOn(closed <-chan struct{}) (release func()) {
	released := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		select {
		case <-closed:
			l.Abort()
		case <-released:
		}
	})
	return func() { close(released); watching.Wait() }
}

// End records the result of the run. Call it once, when the node has released everything.
func (l *Life) End(result error) {
	l.Stop() // releases the context of the run
	l.result = result
	close(l.ended)
}

// Ended is closed by End.
func (l *Life) Ended() <-chan struct{} { return l.ended }

const (
	longestSilence = 500 * time.Millisecond // how long Redis may be silent once the deadline of a stop has passed
	probeEvery     = 50 * time.Millisecond
)

// WaitWhileAnswered is for a stop whose deadline has passed. It waits for End as long as probe, a small call to
// Redis, keeps succeeding. It returns false once no probe has succeeded for longestSilence.
func (l *Life) WaitWhileAnswered(probe func(context.Context) error) (hasEnded bool) {
	for giveUpAt := time.Now().Add(longestSilence); time.Now().Before(giveUpAt); {
		select {
		case <-l.ended:
			return true
		case <-time.After(probeEvery):
		}
		ctx, cancel := context.WithDeadline(context.Background(), giveUpAt)
		if probe(ctx) == nil {
			giveUpAt = time.Now().Add(longestSilence)
		}
		cancel()
	}
	return false
}

// Wait blocks until End, and returns the result.
func (l *Life) Wait() error {
	<-l.ended
	return l.result
}
