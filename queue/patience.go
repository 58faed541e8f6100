package queue

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// sharedPatience is how far apart the patience of the commands in one batch may end.
const sharedPatience = 2 * time.Second

// patienceEnd returns until when a batch is repeated.
func (l *sender) patienceEnd(f *batch) time.Time {
	if l.gaveUp {
		return f.commands[len(f.commands)-1].patienceEnd
	}
	return time.Now().Add(l.c.opts.Patience)
}

// beforeCommand makes a call that must succeed before a batch is sent, with the patience of that batch.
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

// awaitRepeat pauses and returns true if a batch that has not been sent gets another try after err.
func (l *sender) awaitRepeat(f *batch, err error, until time.Time, try int) bool {
	mayPass := l.c.store.IsMoving(err) || store.IsLate(err)
	return mayPass && time.Now().Before(until) && !abandoned(f.commands) && l.pause(try)
}

// mayWaitLonger keeps m out of the batch of first during a long outage. Commands that have waited
// behind a batch that gave up must not wait for a whole patience again.
func (l *sender) mayWaitLonger(m, first *command) bool {
	return l.gaveUp && min(m.patienceEnd.Sub(first.patienceEnd), time.Until(m.patienceEnd)) > sharedPatience
}

func abandoned(batch []*command) bool {
	return !slices.ContainsFunc(batch, func(m *command) bool { return !m.gone.Load() })
}

// pause waits before a repeat, with jitter; false when the client closes.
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
