package check

import (
	"cmp"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// A node that keeps failing leaves jobs at risk to healthier nodes. The judge of a chaos run must know when that is
// required (breaker.go), and when it excuses a job that starts out of order (groups.go). This file works both out
// from the log of state changes. It does not use Kelpie's own code for these rules (package blame), so that a
// mistake there is not repeated here.
//
// A "miss" is an attempt that failed or crashed. A job is "at risk" if it has crashed, or has failed and has one
// attempt left. A node collects points for its misses, and a completed job resets them. For example, two crashes or
// ten errors in a row give 10 points, which make the node "doubtful".
//
// The verb of an attempt says how it ended: C completed, R failed and is retried, D failed for good. The crashes are
// "" (its node died), T (its pull worker fell silent) and K (like T or an interruption, with no attempt left).

const (
	crashPoints  = 5  // the points for a crash or a timeout; an error gives 1 point
	doubtfulFrom = 10 // points from which a node leaves every job at risk
	failingFrom  = 3  // points from which a node may leave any last attempt
	keptMisses   = 10 // how many misses a job's record stores

	requestTakes = second / 2 // the most time between a node's choice of jobs to leave and its claim in Redis
)

func (e *ending) isCrash() bool { return e.verb == "" || e.verb == "T" || e.verb == "K" }

func (e *ending) isMiss() bool { return e.isCrash() || e.verb == "R" || e.verb == "D" }

// misses are the attempts of a job that have failed or crashed, oldest first.
type misses []*attempt

func (j *judge) missesOf(k key, untilUS int64) (all misses) {
	for _, a := range j.log.byJob[k] {
		if a.end != nil && a.end.us <= untilUS && a.end.isMiss() {
			all = append(all, a)
		}
	}
	return all
}

// isAtRisk reports whether the job has crashed, or has failed and has one attempt left.
func (m misses) isAtRisk() bool {
	if slices.ContainsFunc(m, func(a *attempt) bool { return a.end.isCrash() }) {
		return true
	}
	return len(m) > 0 && m[len(m)-1].spent+2 == m[len(m)-1].max
}

// endWithFirstCrash reports whether the last miss is the job's only crash. After a first crash, the same node may
// run the job again.
func (m misses) endWithFirstCrash() bool {
	return len(m) > 0 && slices.IndexFunc(m, func(a *attempt) bool { return a.end.isCrash() }) == len(m)-1
}

func (m misses) areMostlyOn(node string) bool {
	kept, own := m[max(len(m)-keptMisses, 0):], 0
	for _, a := range kept {
		if nodeOf(a.session) == node {
			own++
		}
	}
	return 2*own > len(kept)
}

// outcome is an attempt that has ended.
type outcome struct {
	*attempt
	countedUS  int64 // when its node began to count it
	isTimedOut bool
}

// outcomesOf returns the ended attempts of a node, in the order in which the node has counted them. That is the
// order in which their handlers returned. The log cannot give this order, because results may reach Redis together
// or overtake each other.
func (j *judge) outcomesOf(node string, untilUS int64) (all []outcome) {
	for _, a := range j.log.attempts {
		if a.end == nil || nodeOf(a.session) != node {
			continue
		}
		o := outcome{attempt: a, countedUS: a.end.us}
		for _, r := range j.runs.byJob[a.key] {
			if r.claim != a || r.ended == 0 || a.end.isCrash() {
				continue
			}
			o.isTimedOut = r.cause == "timeout"
			if us, _, known := j.h.Clock.Redis(r.ended); known {
				o.countedUS = min(us, a.end.us)
			}
		}
		if o.countedUS <= untilUS {
			all = append(all, o)
		}
	}
	slices.SortStableFunc(all, func(a, b outcome) int { return cmp.Compare(a.countedUS, b.countedUS) })
	return all
}

// pointsOf returns the most points that a node had at any time between fromUS and untilUS. The death of a session
// counts once, however many jobs it held. If the argument "like" names a job, only crashes and the jobs of the same
// kind are counted.
func (j *judge) pointsOf(node string, like *key, fromUS, untilUS int64) (most int) {
	points, died := 0, map[string]bool{}
	for _, a := range j.outcomesOf(node, untilUS) {
		if a.countedUS > fromUS {
			most = max(most, points)
		}
		switch {
		case like != nil && !a.end.isCrash() && j.isOfMany(a.key) != j.isOfMany(*like):
		case a.end.verb == "C":
			points = 0
		case !a.end.isMiss(), died[a.session]:
		case a.end.isCrash():
			died[a.session] = true
			points += crashPoints
		case a.isTimedOut:
			points += crashPoints
		default:
			points++
		}
	}
	return max(most, points)
}

// isOfMany reports whether a job ran in a handler that takes many jobs in one call. That tells the load's two kinds
// of jobs apart, which matters because a node counts its failures separately for each kind.
func (j *judge) isOfMany(k key) bool {
	return slices.ContainsFunc(j.runs.byJob[k], func(r *run) bool { return r.Call > 0 })
}

// mayShareARow reports whether a session has completed no job yet, and at least two sessions have died. Kelpie may
// then count their crashes against the new session, as if that session had crashed several times in a row.
func (j *judge) mayShareARow(session string, us int64) bool {
	died := map[string]bool{}
	for _, a := range j.log.attempts {
		switch {
		case a.end == nil || a.end.us > us:
		case a.end.verb == "C" && a.session == session && a.end.us < us-clockSlop:
			return false
		case a.end.isCrash():
			died[a.session] = true
		}
	}
	return len(died)*crashPoints >= doubtfulFrom
}

// mayLeave reports whether the node of a step was allowed to pass over a job when it claimed. The job must be at
// risk. In addition, most of its misses must have happened on that node, or the node must be failing. For pull
// workers the risk is enough, because the log does not say for which worker a node has asked.
func (j *judge) mayLeave(s history.Step, id string) bool {
	node, missed, settings := nodeOf(s.Who), j.missesOf(key{s.Queue, id}, s.US), j.h.Run.Settings
	if !missed.isAtRisk() {
		return false
	}
	isPulled := settings.PullWorkers > 0 && cmp.Or(settings.PullQueue, s.Queue) == s.Queue
	if isPulled || missed.areMostlyOn(node) || j.mayShareARow(s.Who, s.US) {
		return true
	}
	from := s.US - requestTakes
	return max(j.pointsOf(node, nil, from, s.US), j.pointsOf(node, &key{s.Queue, id}, from, s.US)) >= failingFrom
}
