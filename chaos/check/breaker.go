package check

import (
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// A broken node fails or crashes on each job, so it always has free slots and could use up the attempts of healthy
// jobs. Kelpie's circuit breakers must prevent that (see docs/reference/breaker.md). The rule "breaker" checks them
// in three situations that chaos runs create:
//
//   - The handlers of one node fail. That node must take few jobs, be named to the operator, and recover once it is
//     healed.
//   - One node crashes again and again. No healthy job may end up dead.
//   - The handlers of all nodes fail. At least half of the nodes must keep working, and the retries must outlast
//     the outage.
//
// A job is "at risk" if it has crashed, or has failed and has one attempt left. A node is "doubtful" after two
// crashes or ten errors in a row (misses.go counts that). A node is "sick" while a fault makes it fail or crash.

// Times are in µs.
const (
	second         = int64(time.Second / time.Microsecond)
	opensWithin    = 2 * second // a node has this long to react to its failures
	joinsWithin    = second / 2 // the time from a new process reading its failures until it appears in the log
	longestPause   = 30 * second
	recoversWithin = 5 * second  // after its last pause, a healed node runs several jobs at a time
	namedWithin    = 20 * second // a node that is sick for this long must be named

	claimWindow   = 3 * second
	pausingClaims = 4 // the most claims in a claimWindow by a node with an open breaker

	deadInOutage = 5 // how many jobs may die while the handlers of all nodes fail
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
		j.events[failingNodes] += len(f.hits)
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

// checkLeaving checks that the only sick node leaves jobs at risk to the other nodes. It must not start such a job
// if the job has mostly failed or crashed there, and must start no job at risk at all once the node is doubtful.
// Kelpie limits how long a node leaves a job, but that limit plays no part here, because the other nodes keep
// completing jobs.
func (j *judge) checkLeaving(node string, from, to int64) {
	for _, r := range j.runs.all {
		if r.Node != node || r.T < from || r.T > to || r.claim == nil {
			continue
		}
		j.checked(breaker, 1)
		known := j.knownUntil(r.claim)
		switch missed := j.missesOf(r.key(), r.claim.us); {
		case !missed.isAtRisk():
		case missed.areMostlyOn(node) && !missed.endWithFirstCrash():
			j.violated(breaker, "%s started %s, which was at risk and had mostly failed or crashed there", node, r.key())
		case j.pointsOf(node, nil, known, known) >= doubtfulFrom:
			j.violated(breaker, "%s started %s, which was at risk, although the other nodes did better", node, r.key())
		}
	}
}

// knownUntil returns a time of Redis's clock. When a node makes this claim, it must know all its failures and
// crashes from before that time. That is usually 2 s before the claim. In a crash loop it can be later: the sweeper
// counts the crashes, and a new process must read them before it starts a job at risk.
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

// checkDeadJobs checks the jobs after a crash loop. It needs a load in which each job fails either always or never.
// A job that always fails must end dead. A healthy job must not end dead if it has at least three attempts.
func (j *judge) checkDeadJobs() {
	for _, k := range sorted(j.log.byJob) {
		j.checked(breaker, 1)
		job := j.log.space.Queue(k.queue).Job(k.id)
		isBad := slices.ContainsFunc(j.runs.byJob[k], func(r *run) bool { return r.outcome == "fail" })
		switch {
		case isBad && job.Place != life.Dead && j.h.Final != nil:
			j.violated(breaker, "%s fails on every node, but is %s at the end", k, job.Place)
		case !isBad && job.Place == life.Dead && job.Max >= 3:
			j.violated(breaker, "%s is healthy, but is dead after %d crashes", k, job.Stalls)
		}
	}
}

// checkNames checks that Kelpie named each node that was sick for long enough as the cause of failures, and named
// no other node.
func (j *judge) checkNames(sick map[string]*fault) {
	named := map[string]bool{}
	for _, s := range j.h.Samples {
		for _, node := range s.Blamed {
			isSick := sick[node] != nil && sick[node].begin <= s.T
			if !isSick && !named[node] {
				j.violated(breaker, "%s was named as the cause of failures, but was no worse than the other nodes", node)
			}
			named[node] = true
		}
	}
	for _, node := range slices.Sorted(maps.Keys(sick)) {
		j.checked(breaker, 1)
		if lasted := sick[node].heal - sick[node].begin; lasted >= namedWithin && !named[node] {
			j.violated(breaker, "%s failed or crashed for %d s, and was never named", node, lasted/second)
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

// checkPausing checks that the only failing node claims few jobs, and runs no last attempt. Suppose that a node
// with 4 workers fails for 8 s. It may claim 10 jobs until it is doubtful, 2 × 4 that are already under way, and
// one job after each of 4 pauses, which double from 1 s. That allows 22 claims.
func (j *judge) checkPausing(node string, from, to int64) {
	j.checked(breaker, 1)
	pauses := bits.Len64(uint64((to-from)/second+1)) + int((to-from)/longestPause)
	most := doubtfulFrom + 2*j.h.Run.Settings.Workers + pauses
	if claims := len(j.claimsOf(node, from, to)); claims > most {
		j.violated(breaker, "%s claimed %d jobs while all its handlers failed, and %d are allowed", node, claims, most)
	}
	for _, r := range j.runs.all {
		if r.Node == node && from+opensWithin < r.T && r.T < to && r.claim != nil && r.Attempt > 1 && r.Attempt == r.claim.max {
			j.violated(breaker, "%s ran the last attempt of %s while its breaker was open", node, r.key())
		}
	}
}

// checkHealed checks that a healed node closes its breaker, and runs several jobs at a time again. The node first
// has to sit out its current pause. Because pauses double, that pause is at most a second longer than all earlier
// pauses together. So after a fault of 8 s, the node has 9 s plus recoversWithin.
func (j *judge) checkHealed(node string, from, healed int64) {
	by := healed + min(healed-from+second, longestPause) + recoversWithin
	j.checked(breaker, 1)
	runs := slices.DeleteFunc(slices.Clone(j.runs.all), func(r *run) bool { return r.Node != node || r.T < healed || r.T > by })
	if slices.ContainsFunc(j.h.Samples, func(s history.Sample) bool {
		return by-second < s.T && s.T < by && slices.Contains(s.Pausing, node)
	}) {
		j.violated(breaker, "the breaker of %s was still open %d s after it was healed", node, (by-healed)/second)
	}
	for _, a := range runs {
		if slices.ContainsFunc(runs, func(b *run) bool { return a.T < b.T && b.T < a.ended }) {
			return
		}
	}
	j.violated(breaker, "%s ran %d jobs in the %d s after it was healed, and never two at a time", node, len(runs), (by-healed)/second)
}

// leastLoad is the load, in jobs a second, that checkHalfWorks needs. With fewer jobs, one node could take them
// all, and the other nodes would look paused.
const leastLoad = 20

// checkHalfWorks checks that at least half of the live nodes keep claiming jobs while the handlers of all nodes
// fail.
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
		j.checked(breaker, 1)
		if 2*working < live {
			j.violated(breaker, "%d s after all handlers began to fail, only %d of %d nodes kept claiming", (from-f.hits[0].T)/second, working, live)
		}
	}
}

// checkOutage checks that jobs survive a time in which the handlers of all nodes fail: their retries must wait for
// the end of that outage, and then run. It needs a load that has only healthy jobs.
func (j *judge) checkOutage(f *fault) {
	j.checked(breaker, 1)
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
		j.violated(breaker, "%d healthy jobs are dead after an outage of %d s, and %d are allowed", dead, (f.heal-f.begin)/second, deadInOutage)
	}
	if waiting > 0 && j.h.Final != nil {
		j.violated(breaker, "%d retries still wait at the end, although the outage is over", waiting)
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
