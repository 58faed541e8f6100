package sweeper

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// In a large cluster Redis lists only the late heartbeats and a few others. Its clock selects
// them, but silence is still measured by the clock of this process.

const (
	repliesKept = 32
	clockSlack  = 20 // ms that the clock of Redis may lose between two answers
)

// lateAfter is the age from which Redis lists a heartbeat.
func lateAfter(heartbeat time.Duration) time.Duration { return heartbeat * 6 / 5 }

// PartialInterval is the interval of the sweeper's own heartbeats while answers are partial. It
// sees a late heartbeat so soon that recovery is in time even if the heartbeat cannot be backdated.
func PartialInterval(heartbeat time.Duration) time.Duration { return heartbeat * 2 / 5 }

// reply is an answered heartbeat of this node.
type reply struct {
	sent, got       time.Time
	at              int64 // Redis ms
	partial, forgot bool
}

// earliest is the least time that Redis can have now, unless its clock was set back.
func (r reply) earliest(now time.Time) int64 {
	return r.at + now.Sub(r.got).Milliseconds() - clockSlack
}

// isRecent reports whether a partial reply may leave out a heartbeat.
func (w *Watch) isRecent(beat int64, r reply) bool {
	return beat > r.at-w.lateAfter.Milliseconds() && beat <= r.at
}

func (w *Watch) isPartial() bool { return len(w.replies) > 0 && w.replies[len(w.replies)-1].partial }

// askForAll is for callers of Missing, which needs complete answers.
func (w *Watch) askForAll(until time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.allUntil = until
}

// Ask returns what a heartbeat that is sent now must ask for. Pass its reply to SeeReply. Both are
// for nodes only, and may change with any release.
func (w *Watch) Ask(now time.Time) (q store.SilentQuery, all bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	q.For, all = w.lateAfter, now.Before(w.allUntil)
	if w.isStale(now) {
		return q, all
	} else if len(w.replies) == 0 { // this node has watched only the sweeper so far
		return q, true
	}
	last := w.replies[len(w.replies)-1]
	q.Previous, q.Earliest = last.at, last.earliest(now)
	for _, s := range w.seen {
		all = all || s.suspect && s.beat > q.Earliest-q.For.Milliseconds()
	}
	return q, all
}

// SeeReply is See for an answer that may be partial.
func (w *Watch) SeeReply(sent, got time.Time, answer store.HeartbeatReply) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if sent.Before(w.last) {
		return
	} else if w.isStale(sent) {
		w.replies = nil
	}
	r, n := reply{sent, got, answer.At.UnixMilli(), answer.Partial, answer.Forgot}, len(w.replies)
	w.seeClock(r)
	disturbed := r.forgot || n > 0 && r.at < w.replies[n-1].earliest(sent)
	wasPartial := w.isPartial()
	w.replies = append(w.replies[max(n-repliesKept, 0):], r)
	if wasPartial {
		for session, beat := range answer.All {
			if _, ok := w.seen[session]; !ok {
				w.seen[session] = w.backdate(beat)
			}
		}
		if r.forgot { // sessions that were not listed may have disappeared just now
			w.began = got
			clear(w.missing)
		}
	}
	w.see(sent, got, answer.All)
	for session, s := range w.seen {
		if disturbed || !w.isRecent(s.beat, r) {
			s.suspect = true
			w.seen[session] = s
		}
	}
}

// backdate finds the first answer that would have had a heartbeat if all answers were complete. It
// goes back until the heartbeat may have been written between two answers, by the clock of either
// one. So a step of the clock makes no silence longer. It never goes back over lost writes.
func (w *Watch) backdate(beat int64) observedBeat {
	i := len(w.replies) - 1
	listed := w.replies[i].got
	for ; i > 0; i-- {
		before, after := w.replies[i-1], w.replies[i]
		between := after.got.Sub(before.sent).Milliseconds() + 1
		if after.forgot || !w.isRecent(beat, before) || beat == before.at || beat >= after.at-between && beat <= after.at {
			break
		}
	}
	return observedBeat{beat: beat, since: w.replies[i].got, listed: listed, moved: i > 0}
}
