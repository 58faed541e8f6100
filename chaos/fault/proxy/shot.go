package proxy

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Action is what a shot does to the command that it hits.
type Action int

// See the package comment.
const (
	DropReply Action = iota + 1
	LateCopy
	Hold
	Late
	Lose
)

// Shot says which commands to hit, and how.
type Shot struct {
	// Script is the name of a script (exchange, enqueue, ...), or of a command
	// in lower case (blpop). Empty: any script of Kelpie.
	Script string
	// If, if set, must return true as well. It gets the whole command, must be quick
	// and must not call the Aimed or the Proxy.
	If    func(args []string) bool
	Nth   int // the first of these commands to hit, from 1; default 1
	Times int // how many to hit, one after the other; default 1
	Do    Action
	Delay time.Duration // of Hold, Late and LateCopy
}

// Aimed is a shot that waits for commands. Its methods are safe for concurrent use.
type Aimed struct {
	shot   Shot
	done   context.Context // ends when nothing more will come
	finish context.CancelFunc

	mu        sync.Mutex
	seen      int // commands that matched
	taken     int // commands that are hit, or will be
	hits      int
	later     int // to be sent later
	replies   []string
	cancelled bool
}

// maxReplies is how many replies are kept.
const maxReplies = 1000

func newAimed(s Shot) *Aimed {
	s.Nth, s.Times = cmp.Or(s.Nth, 1), cmp.Or(s.Times, 1)
	a := &Aimed{shot: s}
	a.done, a.finish = context.WithCancel(context.Background())
	return a
}

// Hits is how many commands were hit. With DropReply and LateCopy a command counts
// when Redis has executed it. If Redis answered with an error (NOSCRIPT, OOM, ...),
// the next command is hit instead.
func (a *Aimed) Hits() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.hits
}

// Replies are the first words of the replies to late commands and copies ("OK",
// "STALE"), or "error: ...".
func (a *Aimed) Replies() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.replies)
}

// Done is closed when all Times are hit, or after Cancel, once late commands have
// their reply.
func (a *Aimed) Done() <-chan struct{} { return a.done.Done() }

// Cancel lets all further commands pass.
func (a *Aimed) Cancel() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cancelled = true
	a.closeIfDone()
}

// hit takes a command if the shot matches it.
func (a *Aimed) hit(c *command) bool {
	if a.shot.Script != c.name && (a.shot.Script != "" || !c.script) {
		return false
	}
	if a.shot.If != nil && !a.shot.If(words(c.raw, math.MaxInt)) {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.seen++
	if a.cancelled || a.seen < a.shot.Nth || a.taken >= a.shot.Times {
		return false
	}
	a.taken++
	return true
}

// release gives back a command that was not hit after all.
func (a *Aimed) release() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.taken--
	a.closeIfDone()
}

// counted counts a hit. later means that the command or a copy will be sent later.
func (a *Aimed) counted(later bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.hits++
	if later {
		a.later++
	}
	a.closeIfDone()
}

// answered records the reply to a late command or copy.
func (a *Aimed) answered(reply string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.later--
	if len(a.replies) < maxReplies {
		a.replies = append(a.replies, reply)
	}
	a.closeIfDone()
}

// closeIfDone closes done when nothing more will come. The caller holds the lock.
func (a *Aimed) closeIfDone() {
	all := a.hits >= a.shot.Times || a.cancelled && a.taken == a.hits
	if all && a.later == 0 {
		a.finish()
	}
}

// over reports whether no further command can be hit.
func (a *Aimed) over() bool { return a.done.Err() != nil }

// Way is the state of one direction. The zero value passes everything at once.
type Way struct {
	Blocked bool          // nothing passes until the next Way; then everything does, in order
	Lost    bool          // with Blocked: what was held is dropped then, and its connections are reset
	Delay   time.Duration // of each command or reply; the throughput stays the same
}

// gate is the state of a direction that all connections share.
type gate struct{ now atomic.Pointer[gateState] }

type gateState struct {
	Way
	over chan struct{} // closed when there is a newer state
}

func newGate() *gate {
	g := &gate{}
	g.now.Store(&gateState{over: make(chan struct{})})
	return g
}

func (g *gate) set(w Way) { close(g.now.Swap(&gateState{Way: w, over: make(chan struct{})}).over) }

// due is when a message that arrives now may go on; zero: at once.
func (g *gate) due() time.Time {
	if d := g.now.Load().Delay; d > 0 {
		return time.Now().Add(d)
	}
	return time.Time{}
}

// wait blocks until the direction is open and the due time has come, and calls idle before
// it blocks. It returns false if the message was dropped or the connection ended first.
func (g *gate) wait(due time.Time, end <-chan struct{}, idle func()) bool {
	for {
		s := g.now.Load()
		if !s.Blocked && time.Until(due) <= 0 {
			return true
		}
		idle()
		var timer <-chan time.Time
		if !s.Blocked {
			timer = time.After(time.Until(due))
		}
		select {
		case <-timer:
		case <-s.over:
			if s.Blocked && s.Lost {
				return false
			}
		case <-end:
			return false
		}
	}
}

// message is a command or a reply.
type message struct {
	raw  []byte
	due  time.Time
	drop bool // end the connection instead
}

// bufferSize is how many messages a direction holds before its sender has to wait.
const bufferSize = 512
