package sender

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// This file decides how long a command is repeated while Redis does not answer. Suppose that this time, the client's
// patience, is 10 seconds, and that Redis is down for a minute. The first batch gives up after 10 seconds. A command
// that was queued behind it at second 1 does not get 10 more seconds, but gives up at second 11. So in a long outage
// each caller waits about as long as the patience, and not for all batches before its own.

// sharedPatience is how far apart the retry deadlines of the commands in one batch may be.
const sharedPatience = 2 * time.Second

// patienceEnd returns the time until which a batch is retried. Normally the patience starts when the batch is
// sent. If the previous batch has given up, it starts when the last command of this batch was queued, so that
// callers do not wait for one full patience after another during a long outage.
func (l *sender) patienceEnd(f *batch) time.Time {
	if l.gaveUp {
		return f.commands[len(f.commands)-1].patienceEnd
	}
	return time.Now().Add(l.c.patience)
}

// beforeCommand makes a call that must succeed before a batch is sent. It retries the call for as long as the
// batch would be retried.
func (l *sender) beforeCommand(f *batch, call func() error) error {
	until := l.patienceEnd(f)
	for try := 0; ; try++ {
		err := call()
		if err == nil {
			return nil
		}
		if !l.awaitRepeat(f, err, until, try) {
			return store.NotSent(err)
		}
	}
}

// awaitRepeat decides whether to retry after err, for a batch that Redis has certainly not applied. If so, it
// pauses and returns true. Only a failover, a slot migration or a late reply is worth a retry.
func (l *sender) awaitRepeat(f *batch, err error, until time.Time, try int) bool {
	mayPass := l.c.store.IsMoving(err) || store.IsLate(err)
	return mayPass && time.Now().Before(until) && !abandoned(f.commands) && l.pause(try)
}

// mayWaitLonger reports whether m has much more patience left than the command "first", and so must stay out of the
// batch that begins with that command. A batch is retried until the deadline of its last command, so m would make
// the older commands wait too long. This matters only after a batch has given up: see patienceEnd.
func (l *sender) mayWaitLonger(m, first *command) bool {
	return l.gaveUp && min(m.patienceEnd.Sub(first.patienceEnd), time.Until(m.patienceEnd)) > sharedPatience
}

// abandoned reports whether every caller of a batch has stopped waiting for its outcome.
func abandoned(batch []*command) bool {
	return !slices.ContainsFunc(batch, func(m *command) bool { return !m.gone.Load() })
}

// pause waits before a retry, with exponential backoff and jitter. It returns false if the client is closed
// meanwhile.
func (l *sender) pause(try int) bool {
	most := min(50*time.Millisecond<<min(try, 5), time.Second)
	timer := time.NewTimer(most/2 + rand.N(most/2))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-l.c.closed:
		return false
	}
}
