package sweeper

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// To find dead nodes, the sweeper must know how long each node has sent no heartbeat. The age of a heartbeat by
// Redis's clock would not do: after Redis was down for a minute, all heartbeats are a minute old, although all
// nodes are alive.
//
// So a Watch compares the heartbeats that Redis lists in its answers to this node's own heartbeats. A session is
// silent for as long as its heartbeat stays the same in these answers. If no answer arrives for a second, that is a
// gap, and all measurements start again.

// watchGap is the longest pause between two answered heartbeats of this node
// that does not restart all measurements. A heartbeat younger than this is
// fresh.
const watchGap = time.Second

// missingKept is how long a Watch remembers when a session disappeared.
const missingKept = time.Minute

// Watch measures how long the heartbeat of each session has not changed. It
// uses only the monotonic clock of this process, and only times in which Redis
// answered the heartbeats of this node: without answers, no session is silent.
// The node passes the answers to See. Watch makes no calls. All methods are
// safe for concurrent use.
type Watch struct {
	changed  chan struct{}
	vanished chan struct{} // gets an item when a silent session is no longer listed
	setBacks atomic.Int64  // how often the clock of Redis was set back

	mu      sync.Mutex // guards all below
	gap     time.Duration
	began   time.Time // first answer since the last gap; zero before any answer
	last    time.Time // when the last answered heartbeat was sent
	seen    map[string]observedBeat
	missing map[string]time.Time // sessions that have disappeared since the last gap, and when
	newest  reply                // the latest answer, which is kept across a gap

	// for partial answers: see partial.go
	lateAfter time.Duration
	replies   []reply   // the latest ones since the last gap, oldest first
	allUntil  time.Time // until then Ask asks for all sessions
}

// observedBeat is the last heartbeat of a session. The field "since" is when the first answer with that heartbeat
// arrived. The silence lasts from then until this node sent its last answered heartbeat, so a slow answer never
// makes a silence longer.
type observedBeat struct {
	beat  int64
	since time.Time
	moved bool // it has changed since the last gap, so the session is alive

	earlier time.Duration // the sum of its silences before the last gap

	listed  time.Time // when an answer first listed it; later than since if it was backdated
	suspect bool      // answers must list this session until its heartbeat changes
}

// NewWatch returns a Watch without observations.
func NewWatch() *Watch {
	return &Watch{
		changed: make(chan struct{}, 1), vanished: make(chan struct{}, 1), gap: watchGap, lateAfter: lateAfter(watchGap / 2),
		seen: map[string]observedBeat{}, missing: map[string]time.Time{},
	}
}

// Every sets the interval between the heartbeats of this node. If the interval is above half a second, a gap is two
// intervals without an answer, instead of one second.
func (w *Watch) Every(heartbeat time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.gap, w.lateAfter = max(watchGap, 2*heartbeat), lateAfter(heartbeat)
}

// See observes the heartbeats of all sessions, as an answer of Redis lists
// them. sent and got are the times before and after that call. An answer older
// than the last one is ignored. See does not keep the map.
func (w *Watch) See(sent, got time.Time, beats map[string]int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !sent.Before(w.last) {
		w.replies = nil
		w.see(sent, got, beats)
	}
}

// see is See for a caller that holds w.mu.
func (w *Watch) see(sent, got time.Time, beats map[string]int64) {
	anew := w.isStale(sent)
	if anew {
		w.began = got
		clear(w.missing)
	}
	for session, old := range w.seen {
		if _, ok := beats[session]; !ok {
			if !w.isPartial() {
				w.missing[session] = got
			}
			if sent.Sub(old.since) >= w.gap {
				notify(w.vanished)
			}
			delete(w.seen, session)
		}
	}
	for session, beat := range beats {
		if old, ok := w.seen[session]; !ok || old.beat != beat {
			w.seen[session] = observedBeat{beat: beat, since: got, listed: got, moved: !anew}
		} else if anew {
			// A shorter silence does not count, because a live node could have missed so short a chance to send a
			// heartbeat.
			if silent := w.last.Sub(old.since); silent >= watchGap {
				old.earlier += silent
			}
			w.seen[session] = observedBeat{beat: beat, since: got, listed: got, earlier: old.earlier}
		}
		delete(w.missing, session)
	}
	maps.DeleteFunc(w.missing, func(_ string, since time.Time) bool { return sent.Sub(since) > missingKept })
	w.last = sent
	notify(w.changed)
}

// Changed gets an item after each See. It has one slot, for one reader.
func (w *Watch) Changed() <-chan struct{} { return w.changed }

// Sessions returns the sessions of the last answer, sorted.
func (w *Watch) Sessions() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Sorted(maps.Keys(w.seen))
}

// Beat returns the heartbeat of a session in the last answer.
func (w *Watch) Beat(session string) (int64, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s, ok := w.seen[session]
	return s.beat, ok
}

// Silent returns how long the heartbeat of a session has not changed. It
// returns 0 for an unknown session, and while Redis does not answer.
func (w *Watch) Silent(session string, now time.Time) time.Duration {
	_, silent, _ := w.beatAndSilence(session, now)
	return silent
}

// beatAndSilence returns the heartbeat of a session and its silence, both for the same moment. To mark a session
// dead, the caller must name the heartbeat that was silent, and not a later one.
func (w *Watch) beatAndSilence(session string, now time.Time) (beat int64, silent time.Duration, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s, ok := w.seen[session]
	if !ok || w.isStale(now) {
		return s.beat, 0, ok
	}
	// A silence that was backdated (partial.go) counts in full only after the heartbeat has been listed for w.gap,
	// so that a live session has time to send its next heartbeat.
	if w.last.Sub(s.listed) < w.gap {
		s.since = s.listed
	}
	return s.beat, max(0, w.last.Sub(s.since)), true
}

// earlierSilence returns for how long in total a session was silent with this heartbeat before the last gap.
func (w *Watch) earlierSilence(session string, beat int64) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.seen[session]; s.beat == beat {
		return s.earlier
	}
	return 0
}

// Missing returns for how long Redis has listed no session of that name. It returns 0 if the session exists, after
// a partial answer, and while Redis does not answer.
func (w *Watch) Missing(name string, now time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, ok := w.seen[name]; ok || w.isStale(now) || w.isPartial() {
		return 0
	}
	if since, ok := w.missing[name]; ok {
		return max(0, w.last.Sub(since))
	}
	return max(0, w.last.Sub(w.began))
}

// Fresh reports whether the heartbeat of a session has changed within the last
// second, so that the session is alive.
func (w *Watch) Fresh(session string, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.isFresh(session, now)
}

// FreshSessions returns the fresh sessions of the last answer, sorted. Calling Sessions and then Fresh is no
// substitute, because a partial answer that arrives in between lists other sessions.
func (w *Watch) FreshSessions(now time.Time) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.seen)), func(session string) bool { return !w.isFresh(session, now) })
}

func (w *Watch) isFresh(session string, now time.Time) bool {
	s, ok := w.seen[session]
	return ok && s.moved && !w.isStale(now) && now.Sub(s.since) < w.gap
}

// Suspicious reports whether any heartbeat has not changed for a second. Then
// the node sends its own heartbeat every 0.1 s, to notice a death sooner. It
// returns false while Redis does not answer.
func (w *Watch) Suspicious(now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isStale(now) {
		return false
	}
	for _, s := range w.seen {
		if now.Sub(s.since) >= w.gap {
			return true
		}
	}
	return false
}

// isStale reports whether the last answer is too old to judge by. The caller
// holds w.mu.
func (w *Watch) isStale(now time.Time) bool {
	return w.began.IsZero() || now.Sub(w.last) > w.gap
}
