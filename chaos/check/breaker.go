package check

import (
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// Times are in µs.
const (
	second         = int64(time.Second / time.Microsecond)
	opensWithin    = 2 * second
	joinsWithin    = second / 2 // a new process is in the log so soon after it has read its misses
	longestPause   = 30 * second
	recoversWithin = 5 * second  // after its last pause, a healed node runs several jobs at a time
	namedWithin    = 20 * second // a fault of one node that lasts so long must lead to its name

	claimWindow   = 3 * second
	pausingClaims = 4 // a node with an open breaker has at most so many in a claimWindow

	deadInOutage = 5 // jobs that may die while the handlers of all nodes fail
)

// checkBreakers checks the circuit breakers while handlers fail or a node keeps crashing. It needs a
// steady supply of jobs.
func (j *judge) checkBreakers() {
	faults := slices.DeleteFunc(slices.Clone(j.faults.all), func(f *fault) bool { return !f.is("fail-handlers", "crash-loop") || f.heal == never })
	if len(faults) == 0 {
		return
	}
	sick := map[string]*fault{}
	for _, f := range faults {
		hit := f.hits[0]
		if f.is("crash-loop") {
			sick[hit.Target] = f
			j.checkLeaving(hit.Target, hit.T, f.heal)
			j.checkDeadJobs()
			continue
		}
		j.events[FailingNodes] += len(f.hits)
		if len(f.hits) == j.h.Run.Settings.Nodes {
			j.checkHalfWorks(f)
			j.checkOutage(f)
		} else if len(f.hits) == 1 {
			sick[hit.Target] = f
			j.checkPausing(hit.Target, hit.T, f.heal)
			j.checkLeaving(hit.Target, hit.T, f.heal)
			j.checkHealed(hit.Target, hit.T, f.heal)
		}
	}
	j.checkNames(sick)
}

// checkLeaving checks that the only sick node starts no job at risk that has mostly missed there, and
// none at all once it is doubtful. Its patience does not end, since the others keep completing jobs.
func (j *judge) checkLeaving(node string, from, to int64) {
	for _, r := range j.runs.all {
		if r.Node != node || r.T < from || r.T > to || r.claim == nil {
			continue
		}
		j.checked(Breaker, 1)
		known := j.knownUntil(r.claim)
		switch missed := j.missesOf(r.key(), r.claim.us); {
		case !missed.isAtRisk():
		case missed.areMostlyOn(node) && !missed.endWithFirstCrash():
			j.violated(Breaker, "%s started %s, which was at risk and had mostly failed or crashed there", node, r.key())
		case j.pointsOf(node, nil, known, known) >= doubtfulFrom:
			j.violated(Breaker, "%s started %s, which was at risk, although the other nodes did better", node, r.key())
		}
	}
}

// knownUntil returns the time until which a node must know its misses when it claims a job. In a crash
// loop the sweeper counts them, and a new process reads them before it starts a job at risk.
func (j *judge) knownUntil(claim *attempt) int64 {
	us := claim.us - opensWithin
	isCrashLoop := slices.ContainsFunc(j.faults.all, func(f *fault) bool { return f.is("crash-loop") })
	if born, isSeen := j.log.born[claim.session]; isSeen && isCrashLoop {
		if bornUS, _, known := j.h.Clock.Redis(born); known {
			us = max(us, bornUS-joinsWithin)
		}
	}
	return us
}

// checkDeadJobs needs a load in which each job fails always or never. Those that fail must be dead.
// The others must not be, if they have three attempts.
func (j *judge) checkDeadJobs() {
	for _, k := range sorted(j.log.byJob) {
		j.checked(Breaker, 1)
		job := j.log.space.Queue(k.queue).Job(k.id)
		isBad := slices.ContainsFunc(j.runs.byJob[k], func(r *run) bool { return r.outcome == "fail" })
		switch {
		case isBad && job.Place != life.Dead && j.h.Final != nil:
			j.violated(Breaker, "%s fails on every node, but is %s at the end", k, job.Place)
		case !isBad && job.Place == life.Dead && job.Max >= 3:
			j.violated(Breaker, "%s is healthy, but is dead after %d crashes", k, job.Stalls)
		}
	}
}

// checkNames checks that operators got the names of the sick nodes, and of no other node.
func (j *judge) checkNames(sick map[string]*fault) {
	named := map[string]bool{}
	for _, s := range j.h.Samples {
		for _, node := range s.Blamed {
			isSick := sick[node] != nil && sick[node].begin <= s.T
			if !isSick && !named[node] {
				j.violated(Breaker, "%s was named as the cause of failures, but was no worse than the other nodes", node)
			}
			named[node] = true
		}
	}
	for _, node := range slices.Sorted(maps.Keys(sick)) {
		j.checked(Breaker, 1)
		if lasted := sick[node].heal - sick[node].begin; lasted >= namedWithin && !named[node] {
			j.violated(Breaker, "%s failed or crashed for %d s, and was never named", node, lasted/second)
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
	most := doubtfulFrom + 2*j.h.Run.Settings.Workers + pauses
	if claims := len(j.claimsOf(node, from, to)); claims > most {
		j.violated(Breaker, "%s claimed %d jobs while all its handlers failed, and %d are allowed", node, claims, most)
	}
	for _, r := range j.runs.all {
		if r.Node == node && from+opensWithin < r.T && r.T < to && r.claim != nil && r.Attempt > 1 && r.Attempt == r.claim.max {
			j.violated(Breaker, "%s ran the last attempt of %s while its breaker was open", node, r.key())
		}
	}
}

// checkHealed checks that a node closes its breaker and runs several jobs at a time after its last
// pause. That pause is at most a second longer than all before it.
func (j *judge) checkHealed(node string, from, healed int64) {
	by := healed + min(healed-from+second, longestPause) + recoversWithin
	j.checked(Breaker, 1)
	runs := slices.DeleteFunc(slices.Clone(j.runs.all), func(r *run) bool { return r.Node != node || r.T < healed || r.T > by })
	if slices.ContainsFunc(j.h.Samples, func(s history.Sample) bool {
		return by-second < s.T && s.T < by && slices.Contains(s.Pausing, node)
	}) {
		j.violated(Breaker, "the breaker of %s was still open %d s after it was healed", node, (by-healed)/second)
	}
	for _, a := range runs {
		if slices.ContainsFunc(runs, func(b *run) bool { return a.T < b.T && b.T < a.ended }) {
			return
		}
	}
	j.violated(Breaker, "%s ran %d jobs in the %d s after it was healed, and never two at a time", node, len(runs), (by-healed)/second)
}

// leastLoad is the number of jobs a second below which one node could take them all.
const leastLoad = 20

// checkHalfWorks checks that at least half of the live nodes keep claiming while all of them fail.
func (j *judge) checkHalfWorks(f *fault) {
	if s := j.h.Run.Settings; float64(s.Jobs) < leastLoad*s.Duration.Seconds() {
		return
	}
	for from := f.hits[0].T + opensWithin; from+claimWindow <= f.heal; from += second {
		live, working := 0, 0
		for _, hit := range f.hits {
			killed := j.lastKill(hit.Target, from+claimWindow)
			if killed != nil && killed.end >= from {
				continue
			}
			live++
			if len(j.claimsOf(hit.Target, from, from+claimWindow)) > pausingClaims {
				working++
			}
		}
		j.checked(Breaker, 1)
		if 2*working < live {
			j.violated(Breaker, "%d s after all handlers began to fail, only %d of %d nodes kept claiming", (from-f.hits[0].T)/second, working, live)
		}
	}
}

// checkOutage checks that the retries have waited while the handlers of all nodes failed, and have run afterwards.
// The load must have only healthy jobs.
func (j *judge) checkOutage(f *fault) {
	j.checked(Breaker, 1)
	dead, waiting := 0, 0
	for k := range j.log.byJob {
		switch j.log.space.Queue(k.queue).Job(k.id).Place {
		case life.Dead:
			dead++
		case life.Delayed:
			waiting++
		}
	}
	if dead > deadInOutage {
		j.violated(Breaker, "%d healthy jobs are dead after an outage of %d s, and %d are allowed", dead, (f.heal-f.begin)/second, deadInOutage)
	}
	if waiting > 0 && j.h.Final != nil {
		j.violated(Breaker, "%d retries still wait at the end, although the outage is over", waiting)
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
