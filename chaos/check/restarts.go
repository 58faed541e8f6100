package check

import (
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// term is the time in which a session is the sweeper.
type term struct {
	session string
	t       int64 // of its beginning
}

// meeting is how long (µs) two nodes must have lived together before one is sure to know the other.
const meeting = 1_000_000

// recoveryBegins returns from when the recovery after a kill counts. That is the kill, unless the
// sweeper has changed before the jobs moved. A sweeper that never met the dead node must wait for
// the whole lease, counted from its own start.
func (j *judge) recoveryBegins(k Recovery) int64 {
	from := k.T
	for _, b := range j.faults.all {
		for _, h := range b.hits {
			if h.Signal == "KILL" && j.log.raised[h.Session] && h.T < k.T+k.Moved {
				from = max(from, h.T)
			}
		}
	}
	for _, last := range slices.Backward(j.log.terms) {
		if last.t > k.T+k.Condemned {
			continue
		}
		born := j.bornAt(last.session)
		if leaseEnds := born + j.h.Run.Settings.Lease.Microseconds(); born > k.T-meeting && k.T+k.Condemned > leaseEnds-meeting {
			from = max(from, leaseEnds)
		}
		break
	}
	return from
}

// restartTime is how long a node may take from its start until it asks for jobs or is the sweeper.
const restartTime = 5 * time.Second

// checkRestartsWhileFull checks that nodes which were restarted on a full Redis asked for jobs
// before it had memory again, and that one of them replaced a stopped sweeper.
func (j *judge) checkRestartsWhileFull(from, to int64) {
	for _, b := range j.faults.all {
		if !b.is("term") || b.begin < from || b.end > to-restartTime.Microseconds() {
			continue
		}
		for _, h := range b.hits {
			if j.startsWithin(h, to) {
				j.events[FullStarts]++
			} else if j.isAlone(b, to) {
				j.violated(Full, "%s was restarted while Redis was full (fault %d), and asked for no job until it had memory again", h.Target, b.n)
			}
			if !h.Sweeper {
				continue
			}
			if slices.ContainsFunc(j.log.terms, func(next term) bool { return next.t > h.T && next.t < to }) {
				j.events[FullElections]++
			} else if j.isAlone(b, to) {
				j.violated(Full, "the sweeper was stopped while Redis was full (fault %d), and no node replaced it until Redis had memory again", b.n)
			}
		}
	}
}

// startsWithin reports whether the node that a fault has hit got a new session before a time.
func (j *judge) startsWithin(h history.FaultEvent, to int64) bool {
	for session, born := range j.log.born {
		if nodeOf(session) == h.Target && born > h.T && born < to {
			return true
		}
	}
	return false
}

// isAlone reports that nothing but the full Redis can have hindered the restarted nodes.
func (j *judge) isAlone(restart *fault, to int64) bool {
	return j.faults.during(restart.begin, to, func(b *fault) bool { return b != restart && !b.is("redis-full") }) == nil
}
