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

// A test can tell the proxy to do two kinds of harm. A Shot hits single commands, for example "drop the reply to
// the third call of the script enqueue". Proxy.Aim installs a shot and returns an Aimed, through which the test
// learns when the shot has hit. A Way applies to all traffic in one direction, which it blocks or delays. The
// connections of link.go consult both for each message.

// Action is what a shot does to the command that it hits.
type Action int

// The package comment describes the actions.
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
	// If, when it is set, is a further condition for a command. It gets the command's name and all arguments. It
	// must be quick, and must not call the Aimed or the Proxy.
	If    func(args []string) bool
	Nth   int // the first matching command to hit, from 1; default 1
	Times int // how many to hit, one after the other; default 1
	Do    Action
	Delay time.Duration // for Hold, Late and LateCopy
}

// Aimed is a shot that is installed in a proxy, with its progress. Its methods are safe for concurrent use.
type Aimed struct {
	shot   Shot
	done   context.Context // ends when the shot is finished
	finish context.CancelFunc

	mu        sync.Mutex
	seen      int // commands that matched
	taken     int // commands that are hit, or will be
	hits      int
	later     int // delayed commands that have no reply yet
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

// Hits returns how many commands were hit. With DropReply and LateCopy, a command counts once Redis has executed
// it. If Redis answered with an error (NOSCRIPT, OOM, ...), the next matching command is hit instead.
func (a *Aimed) Hits() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.hits
}

// Replies returns what Redis answered to the delayed commands of Late and LateCopy: the first word of each reply
// ("OK", "STALE"), or "error: ...".
func (a *Aimed) Replies() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.replies)
}

// Done returns a channel that is closed when the shot is finished: it has hit Times commands or was cancelled, and
// all its delayed commands have their reply.
func (a *Aimed) Done() <-chan struct{} { return a.done.Done() }

// Cancel lets all further commands pass.
func (a *Aimed) Cancel() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cancelled = true
	a.closeIfDone()
}

// hit reports whether the shot applies to a command, and if so reserves one of its Times for that command.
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

// release undoes the reservation for a command that was not hit after all.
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

// closeIfDone ends done if the shot is finished. The caller holds the lock.
func (a *Aimed) closeIfDone() {
	all := a.hits >= a.shot.Times || a.cancelled && a.taken == a.hits
	if all && a.later == 0 {
		a.finish()
	}
}

// over reports whether no further command can be hit.
func (a *Aimed) over() bool { return a.done.Err() != nil }

// Way is the state of one direction of the proxy. The zero value passes everything at once.
type Way struct {
	Blocked bool          // messages wait until the next Way is set, and then pass in order
	Lost    bool          // with Blocked: at the next Way they are dropped, and their connections reset
	Delay   time.Duration // added to each command or reply; the throughput stays the same
}

// gate holds the current Way of one direction. All connections of a proxy share it.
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
