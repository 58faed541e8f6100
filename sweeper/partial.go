package sweeper

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// The sweeper learns the heartbeats of all nodes from the replies to its own heartbeats. In a large cluster, a full
// list in each reply would be expensive. So Redis sends a partial answer, with only the late heartbeats and a few
// others. This file lets Watch measure silence from such answers.
//
// For example, nodes send a heartbeat every 500 ms, and one of them dies. Its last heartbeat is first listed when
// it is 600 ms old. Watch then backdates it: it counts the silence from the earlier answer that would have listed
// this heartbeat if all answers were complete. So the death is noticed as early as in a small cluster.
//
// Redis's clock only selects which heartbeats are listed. Silence is still measured by the clock of this process,
// so that a step of Redis's clock marks no node dead.

const (
	repliesKept = 32 // how many earlier answers backdate can go back
	clockSlack  = 20 // ms that the clock of Redis may lose between two answers
)

// lateAfter is the age from which Redis lists a heartbeat.
func lateAfter(heartbeat time.Duration) time.Duration { return heartbeat * 6 / 5 }

// PartialInterval is the interval of the sweeper's own heartbeats while answers are partial. It is shorter than the
// normal interval, so that the sweeper sees a late heartbeat soon. A recovery is then in time even if the heartbeat
// cannot be backdated.
func PartialInterval(heartbeat time.Duration) time.Duration { return heartbeat * 2 / 5 }

// reply describes Redis's answer to one heartbeat of this node. The field "forgot" says that Redis had lost the
// node's previous heartbeat.
type reply struct {
	sent, got       time.Time
	at              int64 // the time of Redis in the answer, in ms
	partial, forgot bool
}

// earliest returns the lowest time (ms) that Redis's clock can show at now, unless that clock was set back.
func (r reply) earliest(now time.Time) int64 {
	return r.at + now.Sub(r.got).Milliseconds() - clockSlack
}

// isRecent reports whether a heartbeat was so recent at the time of r that a partial reply may leave it out.
func (w *Watch) isRecent(beat int64, r reply) bool {
	return beat > r.at-w.lateAfter.Milliseconds() && beat <= r.at
}

func (w *Watch) isPartial() bool { return len(w.replies) > 0 && w.replies[len(w.replies)-1].partial }

// askForAll makes the heartbeats ask for complete answers until the given time. A caller of Missing needs that,
// because a partial answer does not show whether a session exists.
func (w *Watch) askForAll(until time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.allUntil = until
}

// Ask returns which sessions a heartbeat that is sent now must ask Redis for. Pass the reply to SeeReply. Both
// methods are for Kelpie's nodes only, and may change with any release.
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
		if r.forgot { // Redis has lost writes, so the sessions that were not listed may have disappeared just now.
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

// backdate finds the first answer that would have listed a heartbeat if all answers were complete, so that the
// silence counts from that answer.
//
// It goes back through the kept answers, and stops as soon as the heartbeat may have been written between two of
// them, by Redis's time in either answer. So a step of Redis's clock never makes a silence longer. It also stops at
// an answer that has revealed lost writes.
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
