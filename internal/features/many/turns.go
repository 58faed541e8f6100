package many

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// One bad job fails a call of 100 jobs. Their next attempts make ten calls of 10, and one of those fails.
// Ten last attempts follow, each in a call of its own. Side by side, so many small calls could overload
// a service that bears the few large calls of a backlog. So the calls of retried jobs take turns.

const (
	smallCall     = 10          // the most jobs, in the attempt before the last
	turnWait      = time.Second // before a snooze
	longestSnooze = time.Minute
	warnAfter     = time.Minute // in which some job has always been without a turn
)

const noTurns = "retried jobs of this kind have waited for their turns for a minute; raise Many.Calls if the service takes more calls at a time"

// needsTurn reports a suspect, or a retry in one of its last two attempts.
func needsTurn(c *queue.Claim) bool {
	isLateRetry := c.Attempt > 1 && c.Attempt >= c.MaxAttempts-1
	return isLateRetry || c.IsSuspect()
}

// longestWait returns how long after its start a job may wait in its slot.
func longestWait(c *queue.Claim) time.Duration {
	if left, expires := store.ExpiresIn(c); expires {
		return min(c.Timeout/waitShare, left/2)
	}
	return c.Timeout / waitShare
}

// maySnooze is false for a job that could expire during a snooze, or get an ambiguous outcome again after it.
func (m *member[In]) maySnooze() bool {
	left, expires := store.ExpiresIn(m.claim)
	expiresSoon := expires && left < 2*longestSnooze
	return !m.isRepeat && !expiresSoon
}

// runInTurn is run after a wait for a turn. If no turn comes, the jobs are snoozed. If one of them may
// not be snoozed, they all wait longer, and then start without a turn.
func (h *Handler[In]) runInTurn(l *list[In]) {
	members := l.members
	wait, maySnooze := time.Duration(math.MaxInt64), true
	for _, m := range members {
		wait = min(wait, longestWait(m.claim)-time.Since(m.began))
		maySnooze = maySnooze && m.maySnooze()
	}
	if maySnooze {
		wait = min(wait, turnWait)
	}
	ctx, onEnd, release := contextOf(context.Background(), members)
	defer release()
	for _, m := range members {
		stop := context.AfterFunc(m.ctx, func() { onEnd(m.ctx) })
		defer stop()
	}
	if h.takeTurn(ctx, members[0].claim, wait) {
		context.AfterFunc(ctx, func() { <-h.turns }) // when the call returns, or at its timeout if it hangs
	} else if maySnooze {
		for _, m := range members {
			delay := rand.N(min(max(time.Since(m.claim.DueAt)/2, turnWait), longestSnooze))
			m.err = cmp.Or(context.Cause(m.ctx), store.SnoozeForTurn(delay))
			h.noteShortage(delay)
		}
		return
	}
	h.run(l)
}

// takeTurn gives up when the wait or ctx is over, or the node drains or stops.
func (h *Handler[In]) takeTurn(ctx context.Context, c *queue.Claim, wait time.Duration) bool {
	h.makeTurns.Do(func() { h.turns = make(chan struct{}, h.o.Turns(c)) })
	select {
	case h.turns <- struct{}{}:
		return true
	default:
	}
	for over, look := time.After(wait), time.Tick(lookEvery); !store.IsLeaving(c); {
		h.noteShortage(0)
		select {
		case h.turns <- struct{}{}:
			return true
		case <-ctx.Done():
			return false
		case <-over:
			return false
		case <-look:
		}
	}
	return false
}

// shortage is a time in which some job is always without a turn, because it waits or is snoozed.
type shortage struct {
	mu           sync.Mutex
	began, until time.Time
	warning      sync.Once
}

// noteShortage notes that a job is without a turn now, and for a further delay.
func (h *Handler[In]) noteShortage(delay time.Duration) {
	const slack = 2 * turnWait // a snoozed job does not come back exactly when it is due
	s, now := &h.shortage, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.After(s.until) {
		s.began = now
	}
	if until := now.Add(delay + slack); until.After(s.until) {
		s.until = until
	}
	if now.Sub(s.began) >= warnAfter {
		s.warning.Do(func() { h.warn(noTurns) })
	}
}
