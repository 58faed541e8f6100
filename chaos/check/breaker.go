package check

import (
	"math/bits"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// Times are in µs.
const (
	second         = int64(time.Second / time.Microsecond)
	failuresToOpen = 10
	opensWithin    = 2 * second
	longestPause   = 30 * second
	recoversWithin = 5 * second  // after its last pause, a healed node runs several jobs at a time
	placeExpires   = 12 * second // after a kill, until another node has the place

	claimWindow   = 3 * second
	pausingClaims = 4 // a node with an open breaker has at most so many in a claimWindow
)

// checkBreakers checks the circuit breakers while handlers fail. It needs a steady supply of jobs.
func (j *judge) checkBreakers() {
	for _, f := range j.faults.all {
		if !f.is("fail-handlers") || f.heal == never || len(j.h.Run.OldNodes) > 0 {
			continue
		}
		j.events[FailingNodes] += len(f.hits)
		if len(f.hits) == j.h.Run.Settings.Nodes {
			j.checkPlaces(f)
		} else if hit := f.hits[0]; len(f.hits) == 1 {
			j.checkPausing(hit.Target, hit.T, f.heal)
			j.checkHealed(hit.Target, hit.T, f.heal)
		}
	}
}

// claimsOf returns what a node has claimed between two times.
func (j *judge) claimsOf(node string, from, to int64) (claims []*attempt) {
	for _, a := range j.log.attempts {
		if t := j.at(history.Step{US: a.us, T: from}); nodeOf(a.session) == node && from <= t && t < to {
			claims = append(claims, a)
		}
	}
	return claims
}

// checkPausing checks that the only failing node takes few jobs, and runs no last attempt.
func (j *judge) checkPausing(node string, from, to int64) {
	j.checked(Breaker, 1)
	pauses := bits.Len64(uint64((to-from)/second+1)) + int((to-from)/longestPause)
	most := failuresToOpen + 2*j.h.Run.Settings.Workers + pauses
	if claims := len(j.claimsOf(node, from, to)); claims > most {
		j.violated(Breaker, "%s claimed %d jobs while all its handlers failed, and %d are allowed", node, claims, most)
	}
	for _, r := range j.runs.all {
		if r.Node == node && from+opensWithin < r.T && r.T < to && r.claim != nil && r.Attempt > 1 && r.Attempt == r.claim.max {
			j.violated(Breaker, "%s ran the last attempt of %s while its breaker was open", node, r.key())
		}
	}
}

// checkHealed checks that a node runs several jobs at a time after its last pause. That pause is
// at most a second longer than all before it.
func (j *judge) checkHealed(node string, from, healed int64) {
	by := healed + min(healed-from+second, longestPause) + recoversWithin
	if slices.ContainsFunc(j.claimsOf(node, healed, by), func(a *attempt) bool { return a.end != nil && a.end.verb == "L" }) {
		return // it got a last attempt, and paused again
	}
	j.checked(Breaker, 1)
	runs := slices.DeleteFunc(slices.Clone(j.runs.all), func(r *run) bool { return r.Node != node || r.T < healed || r.T > by })
	for _, a := range runs {
		if slices.ContainsFunc(runs, func(b *run) bool { return a.T < b.T && b.T < a.ended }) {
			return
		}
	}
	j.violated(Breaker, "%s ran %d jobs in the %d s after it was healed, and never two at a time", node, len(runs), (by-healed)/second)
}

// checkPlaces checks that half of the live nodes pause, rounded down, while all of them fail.
func (j *judge) checkPlaces(f *fault) {
	for from := f.hits[0].T + opensWithin; from+claimWindow <= f.heal; from += second {
		live, working, settled := 0, 0, true
		for _, hit := range f.hits {
			killed := j.lastKill(hit.Target, from+claimWindow)
			if killed == nil || killed.end < from-placeExpires {
				live++
			} else if killed.heal < from+claimWindow || from < killed.hits[0].T+placeExpires {
				settled = false
			}
			if len(j.claimsOf(hit.Target, from, from+claimWindow)) > pausingClaims {
				working++
			}
		}
		j.checked(Breaker, 1)
		if want := live - live/2; working < want || settled && working > want {
			j.violated(Breaker, "%d s after all handlers began to fail, %d of %d nodes kept claiming, and not %d", (from-f.hits[0].T)/second, working, live, want)
		}
	}
}

// lastKill returns the last kill of a node before a time, or nil.
func (j *judge) lastKill(node string, before int64) *fault {
	for _, f := range slices.Backward(j.faults.all) {
		if f.is("kill") && f.hits[0].Target == node && f.hits[0].T < before {
			return f
		}
	}
	return nil
}
