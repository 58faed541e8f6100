package check

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// A session is one life of a node. If the sweeper declares a session dead, the session's jobs run again elsewhere,
// so a live session that is declared dead causes duplicate runs. The first part of this file checks a chaos run for
// four things: that a fault explains each dead session, that a node which got SIGTERM handed its jobs back, that a
// Redis without free memory still stored results, and that queues obeyed only properly elected sweepers.
//
// The second part works out when the cluster had no free worker slot. The measures of lateness and recovery need
// that, because a job that waits for a busy worker is not late by Kelpie's fault.

// bornAt returns when a session was first seen. For an unknown session it returns the earliest possible time.
func (j *judge) bornAt(session string) int64 {
	if t, known := j.log.born[session]; known {
		return t
	}
	return math.MinInt64
}

// afterRun reports whether t is after the final snapshot, when the run stops its nodes.
func (j *judge) afterRun(t int64) bool { return j.h.Final != nil && t > j.h.Final.T }

// checkDeadSessions checks that a fault explains each session that was declared dead, and that
// jobs were taken only from sessions that had ended.
func (j *judge) checkDeadSessions() {
	j.v.Measures[Unexplained] = 0
	for _, c := range j.log.condemned {
		if j.afterRun(c.t) {
			continue
		}
		j.checked(declaredDead, 1)
		if j.faults.causeOfDeath(c.session, j.bornAt(c.session), c.t) == nil {
			j.v.Measures[Unexplained]++
			j.violated(declaredDead, "%s was declared dead, but no fault had killed, stopped or cut it off", c.session)
		}
	}
	for _, c := range j.log.gone {
		if j.afterRun(c.t) {
			continue
		}
		j.checked(declaredDead, 1)
		if us, over := j.log.over[c.session]; !over || j.later(us, c.us) {
			// In an unfinished run, or after lost writes, the session's end may be missing from the log.
			if j.h.Final != nil && !j.faults.lossBefore(c.t) {
				j.violated(declaredDead, "%s was marked gone in %s, but it had not left or been declared dead", c.session, c.queue)
			}
		}
	}
}

// checkGracefulStops checks that a node that got SIGTERM, and no other fault, released all its jobs.
func (j *judge) checkGracefulStops() {
	taken := map[string][]*attempt{}
	for _, a := range j.log.reclaims {
		if a.end != nil && a.end.spends {
			taken[a.session] = append(taken[a.session], a)
		}
	}
	j.v.Measures[SpentGraceful] += 0
	for _, b := range j.faults.all {
		for _, h := range b.hits {
			if h.Signal != "TERM" || h.Session == "" {
				continue
			}
			j.checked(graceful, 1)
			if b.unhealthy || j.disturbed(b, h) {
				continue
			}
			for _, a := range taken[h.Session] {
				j.v.Measures[SpentGraceful]++
				j.violated(graceful, "%s was stopped by SIGTERM (fault %d), and %s was not handed back", h.Session, b.n, a.key)
			}
		}
	}
}

// disturbed reports whether another fault hit the node or Redis while the node drained.
func (j *judge) disturbed(b *fault, term history.FaultEvent) bool {
	to := term.T + j.h.Run.Settings.Drain.Microseconds() + aftermath.Microseconds()
	if j.faults.during(term.T, to, harmsRedis) != nil {
		return true
	}
	for _, other := range j.faults.all {
		for _, h := range other.hits {
			same := h.Session == term.Session || h.Target == term.Target && other != b
			until := max(other.end, h.T)
			if h.Signal == "KILL" {
				until = h.T
			}
			if same && h.T <= to && (until == never || until+aftermath.Microseconds() >= term.T) &&
				h.Signal != "TERM" && j.faults.silences(other, h) {
				return true
			}
		}
	}
	return false
}

// checkFullRedis checks that Redis accepted results and new nodes while it was out of memory.
func (j *judge) checkFullRedis() {
	for _, b := range j.faults.all {
		if b.kind != "redis-full" {
			continue
		}
		from, to := b.hits[0].T, min(b.heal, b.end)
		if to == never || j.faults.during(from, to, func(o *fault) bool { return o != b && harmsRedis(o) }) != nil {
			continue
		}
		j.checked(full, 1)
		j.checkRestartsWhileFull(from, to)
		if ended, stuck := j.unsettled(from, to); 10*stuck > ended {
			j.notInLog(full, "Redis was full for %d ms (fault %d): of %d handlers that ended, %d could not be settled until it had memory again",
				(to-from)/1000, b.n, ended, stuck)
		}
	}
}

// unsettled counts the handlers that ended in a period, apart from its last 2 s. The result "stuck" is how many of
// their results Redis had not stored by the end of the period. The caller allows a tenth of them, because a few may
// be late on a busy machine.
func (j *judge) unsettled(from, to int64) (ended, stuck int) {
	for _, r := range j.runs.all {
		// Leave time before the end for the result to be stored.
		if r.ended < from+clockSlop || r.ended > to-2*aftermath.Microseconds()/5 || r.outcome == "cut" || r.claim == nil ||
			j.faults.causeOfDeath(r.claim.session, j.bornAt(r.claim.session), to) != nil {
			continue
		}
		ended++
		if e := r.claim.end; e == nil || j.at(history.Step{US: e.us, T: never}) > to {
			stuck++
		}
	}
	return ended, stuck
}

// settledWithin counts the results that Redis stored between two times.
func (j *judge) settledWithin(from, to int64) (n int) {
	for _, us := range j.log.timeline {
		if t, _, ok := j.h.Clock.Local(us); ok && t > from && t < to {
			n++
		}
	}
	return n
}

// sweeps records two facts about a step of the sweeper: the first use of its epoch in a queue, and how late it
// promoted due jobs.
func (j *judge) sweeps(s history.Step, t int64) {
	if s.Epoch != 0 && s.Queue != life.Cluster {
		if first, known := j.log.obeyed[s.Epoch]; !known || s.US < first.US {
			s.Moves = nil
			j.log.obeyed[s.Epoch] = s
		}
	}
	for _, m := range s.Moves {
		if m.What != history.Promote {
			continue
		}
		lay := float64(s.US)/1000 - float64(m.Due)
		if lay > j.log.longest && j.faults.during(t-int64(lay*1000), t, harmsLinks) == nil {
			j.log.longest = lay
		}
	}
}

// checkEpochs checks that every epoch that a queue accepted had been issued to an elected sweeper before. An epoch
// is a number that rises with each election.
func (j *judge) checkEpochs() {
	for _, epoch := range slices.Sorted(maps.Keys(j.log.obeyed)) {
		s := j.log.obeyed[epoch]
		us, raised := j.log.epochs[epoch]
		switch {
		case raised && !j.later(us, s.US), j.faults.lossBefore(j.at(s)), j.h.Final == nil && !raised:
		case raised:
			j.violated(Epoch, "queue %s accepted epoch %d before it was raised", s.Queue, epoch)
		default:
			j.violated(Epoch, "queue %s accepted epoch %d, which nobody had raised", s.Queue, epoch)
		}
	}
}

// countChecks records how often each rule of the model in package life was checked, for the report.
func (j *judge) countChecks() {
	r := j.log
	for _, n := range r.n {
		j.checked(Place, n)
	}
	settled := r.n[history.Settle]
	j.checked(Settlement, len(r.attempts)+settled+r.n[history.Stale])
	j.checked(attempts, len(r.attempts)+settled+len(r.reclaims))
	j.checked(finalState, r.ends)
	j.checked(held, len(r.attempts))
	j.checked(cancelling, settled+len(r.reclaims))
	j.checked(early, len(r.attempts)+r.n[history.Promote])
	j.checked(Epoch, len(r.epochs)+len(r.obeyed))
	j.checked(gone, len(r.attempts)+len(r.reclaims))
	j.checked(graceful, r.n["settle L"])
	for _, s := range j.h.Steps {
		if s.Turn != 0 {
			j.checked(turns, 1)
		}
	}
}

// These functions apply one event to the slots of a session. A session is "away" while its node is frozen or cut
// off from Redis.
func claims(s *slotCount) { s.held++ }
func frees(s *slotCount)  { s.held-- }
func comes(s *slotCount)  { s.live = true }
func goes(s *slotCount)   { s.live = false }
func away(s *slotCount)   { s.away++ }
func back(s *slotCount)   { s.away-- }

// slotChange is a change of a session's slots, by Redis's clock.
type slotChange struct {
	us      int64
	session string
	apply   func(*slotCount)
}

// fullPeriod is a time in which no slot was free, in µs of Redis's clock.
type fullPeriod struct{ from, to int64 }

// slotUse records when the cluster had no free worker slot. A slot is taken from the claim of a job until Redis has
// its result. A node that is frozen or cut off has no free slots.
type slotUse struct {
	known bool // the clocks could be compared
	full  []fullPeriod
}

// free reports whether a slot was free at every moment between two times.
func (r *slotUse) free(from, to int64) bool {
	i := sort.Search(len(r.full), func(i int) bool { return r.full[i].to > from })
	return r.known && (i == len(r.full) || r.full[i].from >= to)
}

// slotCount is the state of a session's slots at one moment.
type slotCount struct {
	held, away int
	live       bool
}

func (s slotCount) free(workers int) int {
	if !s.live || s.away > 0 {
		return 0
	}
	return max(0, workers-s.held)
}

// occupancy finds the periods in which no slot was free.
func (j *judge) occupancy() *slotUse {
	r := &slotUse{}
	ticks := slices.Concat(j.log.slotChanges, j.lives())
	if _, _, r.known = j.h.Clock.Redis(0); !r.known || len(ticks) == 0 {
		return r
	}
	slices.SortStableFunc(ticks, func(a, b slotChange) int { return cmp.Compare(a.us, b.us) })
	sessions, free, since := map[string]slotCount{}, 0, ticks[0].us
	for _, t := range ticks {
		s := sessions[t.session]
		before := free
		free -= s.free(j.h.Run.Settings.Workers)
		t.apply(&s)
		sessions[t.session] = s
		free += s.free(j.h.Run.Settings.Workers)
		switch {
		case before > 0 && free == 0:
			since = t.us
		case before == 0 && free > 0 && t.us > since:
			r.full = append(r.full, fullPeriod{since, t.us})
		}
	}
	if free == 0 {
		r.full = append(r.full, fullPeriod{since, never})
	}
	return r
}

// lives returns the changes of slots that do not come from jobs: a session begins, ends, becomes unavailable, or
// returns.
func (j *judge) lives() (ticks []slotChange) {
	at := func(t int64, session string, what func(*slotCount)) {
		if us, _, known := j.h.Clock.Redis(t); known {
			ticks = append(ticks, slotChange{us, session, what})
		}
	}
	ofNode := map[string][]string{}
	for session, t := range j.log.born {
		at(t, session, comes)
		ofNode[nodeOf(session)] = append(ofNode[nodeOf(session)], session)
	}
	for session, us := range j.log.over {
		ticks = append(ticks, slotChange{us, session, goes})
	}
	for _, b := range j.faults.all {
		for _, h := range b.hits {
			switch {
			case h.Signal == "KILL" || h.Signal == "TERM":
				if h.Session != "" {
					at(h.T, h.Session, goes)
				}
			case h.Signal == "STOP" || b.is(onConnections...):
				for _, s := range ofNode[h.Target] {
					at(h.T, s, away)
					if b.end != never {
						at(b.end+aftermath.Microseconds()/5, s, back)
					}
				}
			}
		}
	}
	return ticks
}

// session records a move that ends a session, or that begins the term of a sweeper.
func (r *replay) session(s history.Step, m history.Move, t int64) {
	c := condemnation{m.ID, s.US, t, s.Queue}
	switch {
	case m.What == history.Raise:
		r.raised[m.ID], r.terms = true, append(r.terms, term{m.ID, t})
		r.epochs[s.Epoch] = s.US
	case m.What == history.Gone:
		r.gone = append(r.gone, c)
	case s.Queue == life.Cluster:
		r.over[m.ID] = s.US
		if m.What == history.Condemn {
			r.condemned = append(r.condemned, c)
		}
	}
}
