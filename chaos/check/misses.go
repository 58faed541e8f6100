package check

import (
	"cmp"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// This file reads from the log which jobs a node may leave to others. It does not use package
// blame, so that a mistake there is not repeated here.

const (
	crashPoints  = 5  // also of a timeout; an error has 1
	doubtfulFrom = 10 // points since the last completion
	failingFrom  = 3  // the same, from which a node leaves any last attempt
	keptMisses   = 10 // in the record of a job

	requestTakes = second / 2 // at most, from a node's choice of the jobs that it leaves until Redis acts on it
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

// isAtRisk reports that the job has crashed, or has failed and has one attempt left.
func (m misses) isAtRisk() bool {
	if slices.ContainsFunc(m, func(a *attempt) bool { return a.end.isCrash() }) {
		return true
	}
	return len(m) > 0 && m[len(m)-1].spent+2 == m[len(m)-1].max
}

// endWithFirstCrash reports that the last miss is the job's only crash. That needs no second opinion.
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
	countedUS  int64 // when it began to count for its node
	isTimedOut bool
}

// outcomesOf returns the attempts of a node that have ended, in the order in which it has counted
// them. That is when each handler returned: the results can reach Redis together, or in another order.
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

// pointsOf adds up the misses of a node since its last completion. The death of a session counts once.
// most is the highest sum between the two times. If like is not nil, only crashes and the jobs of its kind count.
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

// isOfMany reports which of the load's two kinds a job has. A node counts its failures in a row for each kind.
func (j *judge) isOfMany(k key) bool {
	return slices.ContainsFunc(j.runs.byJob[k], func(r *run) bool { return r.Call > 0 })
}

// mayShareARow reports that a session has completed nothing, after at least two others have died.
// It may then be judged by their crashes.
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

// mayLeave reports whether the claims of a step may pass over a job. The job must be at risk. It
// must have mostly missed on that node, or the node must be failing. For pull workers the risk is
// enough, because the log does not say for which of them a node has asked.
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
