package many

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// This file limits how many small calls run at a time. A job gets a small call if it is a retry in one of its last
// two attempts, or if it is suspected of crashing the process.
//
// Suppose that one bad job fails a call of 100 jobs, which have three attempts each. Their second attempts make
// ten calls of 10, and one of those calls fails. Ten last attempts follow, each in a call of its own, so only
// the bad job dies. But so many small calls at once could overload a service that copes with a few large calls,
// and its refusals would make healthy jobs dead. So each such call needs a "turn", and a process has only
// Many.Calls turns for a kind. Jobs that get no turn within a second are snoozed, which frees their slots and
// spends no attempt.

const (
	smallCall     = 10          // the most jobs in a call that needs a turn
	turnWait      = time.Second // how long a list waits for a turn before its jobs are snoozed
	longestSnooze = time.Minute
	warnAfter     = time.Minute // how long a shortage of turns lasts before the warning
)

const noTurns = "retried jobs of this kind have waited for their turns for a minute; raise Many.Calls if the service takes more calls at a time"

// needsTurn reports whether the call of a job must wait for a turn. That holds for the jobs that get small
// calls: a retry in one of its last two attempts, and a suspect, which is a job that ran during two crashes.
func needsTurn(c *jobrun.Claim) bool {
	isLateRetry := c.Attempt > 1 && c.Attempt >= c.MaxAttempts-1
	return isLateRetry || c.IsSuspect()
}

// longestWait returns how long a job may wait in its worker slot before its call starts. The limit is a tenth
// of the job's timeout, because the wait counts toward that timeout. For a job that expires, it is also at most
// half the time until the expiry.
func longestWait(c *jobrun.Claim) time.Duration {
	if left, expires := jobrun.ExpiresIn(c); expires {
		return min(c.Timeout/waitShare, left/2)
	}
	return c.Timeout / waitShare
}

// maySnooze reports whether a job that gets no turn may be snoozed. A job may not if it could expire during the
// snooze. Nor may a job that is repeated because its outcome was in doubt: after a snooze it would join other
// jobs again, and could get another ambiguous outcome.
func (m *member[In]) maySnooze() bool {
	left, expires := jobrun.ExpiresIn(m.claim)
	expiresSoon := expires && left < 2*longestSnooze
	return !m.isRepeat && !expiresSoon
}

// runInTurn waits for a turn, and then makes the call of a closed list. If no turn comes within turnWait, it
// snoozes all jobs of the list instead. If one of the jobs may not be snoozed, they all wait for as long as
// longestWait allows, and then the call starts without a turn.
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
	hasTurn := h.takeTurn(ctx, members[0].claim, wait)
	if hasTurn {
		// Give the turn back when ctx ends. That is when the call returns, or at its timeout if it hangs.
		context.AfterFunc(ctx, func() { <-h.turns })
	} else if maySnooze {
		for _, m := range members {
			// The delay is random, so that the jobs do not all return together. Its upper bound is half the
			// time since the job was due, but at least a second and at most a minute.
			delay := rand.N(min(max(time.Since(m.claim.DueAt)/2, turnWait), longestSnooze))
			m.err = cmp.Or(context.Cause(m.ctx), jobrun.SnoozeForTurn(delay))
			h.noteShortage(delay)
		}
		return
	}
	h.run(l)
}

// takeTurn waits for a free turn, and reports whether it has taken one. It gives up after wait, when ctx ends,
// or when the node drains or stops. A turn that is free at once is taken even then.
func (h *Handler[In]) takeTurn(ctx context.Context, c *jobrun.Claim, wait time.Duration) bool {
	h.makeTurns.Do(func() { h.turns = make(chan struct{}, h.o.Turns(c)) })
	select {
	case h.turns <- struct{}{}:
		return true
	default:
	}
	for over, look := time.After(wait), time.Tick(lookEvery); !jobrun.IsLeaving(c); {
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

// shortage is a period during which at least one job always lacks a turn, because it is waiting for a turn or
// was snoozed for lack of one.
type shortage struct {
	mu           sync.Mutex
	began, until time.Time
	warning      sync.Once
}

// noteShortage notes that a job lacks a turn now, and will for a further delay. That extends the present
// shortage, or begins a new one. A short burst of retries is normal, so only a shortage of a minute logs the
// advice to raise Many.Calls, and only once.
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
