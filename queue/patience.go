package queue

import (
	"math/rand/v2"
	"slices"
	"time"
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
