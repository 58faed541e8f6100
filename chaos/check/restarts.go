package check

import (
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// A node that has just started knows little, and that matters to the judge of a chaos run in two places.
//
// A new sweeper that never met a dead node must wait a whole lease before it takes over that node's jobs.
// recoveryBegins keeps that wait out of the measured recovery time.
//
// And a node must be able to start while Redis is out of memory, because only running nodes can work off the jobs
// that fill Redis. checkRestartsWhileFull checks that.

// term is the time in which a session is the sweeper.
type term struct {
	session string
	t       int64 // when the term began, in µs by the clock of the test machine
}

// meeting is how long, in µs, two nodes must have run at the same time until they are sure to know each other.
const meeting = 1_000_000

// recoveryBegins returns the time from which the recovery after a kill is measured. That is usually the kill
// itself.
//
// Suppose that a node is killed at 0 s, and the lease is 15 s. If the sweeper is killed at 1 s, before it has moved
// the node's jobs, the recovery counts from 1 s. If the next sweeper is a process that started at 2 s, it has never
// met the dead node and must wait for a whole lease, so the recovery counts from 17 s.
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

// checkRestartsWhileFull checks the nodes that were restarted between from and to, while Redis was full. Each must
// have asked for jobs before Redis had memory again. If the sweeper was stopped, a node must have replaced it in
// that time.
func (j *judge) checkRestartsWhileFull(from, to int64) {
	for _, b := range j.faults.all {
		if !b.is("term") || b.begin < from || b.end > to-restartTime.Microseconds() {
			continue
		}
		for _, h := range b.hits {
			if j.startsWithin(h, to) {
				j.events[fullStarts]++
			} else if j.isAlone(b, to) {
				j.violated(full, "%s was restarted while Redis was full (fault %d), and asked for no job until it had memory again", h.Target, b.n)
			}
			if !h.Sweeper {
				continue
			}
			if slices.ContainsFunc(j.log.terms, func(next term) bool { return next.t > h.T && next.t < to }) {
				j.events[fullElections]++
			} else if j.isAlone(b, to) {
				j.violated(full, "the sweeper was stopped while Redis was full (fault %d), and no node replaced it until Redis had memory again", b.n)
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

// isAlone reports whether the full Redis is the only fault that can have hindered the restarted nodes.
func (j *judge) isAlone(restart *fault, to int64) bool {
	return j.faults.during(restart.begin, to, func(b *fault) bool { return b != restart && !b.is("redis-full") }) == nil
}
