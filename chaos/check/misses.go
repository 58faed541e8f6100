package check

import (
	"cmp"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// This file reads from the log which jobs a node may leave to others. It does not use package
// blame, so that a mistake there is not repeated here.

const (
	crashPoints  = 4  // also of a timeout; an error has 1
	doubtfulFrom = 10 // points since the last completion
	keptMisses   = 10 // in the record of a job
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

func (m misses) areMostlyOn(node string) bool {
	kept, own := m[max(len(m)-keptMisses, 0):], 0
	for _, a := range kept {
		if nodeOf(a.session) == node {
			own++
		}
	}
	return 2*own > len(kept)
}

// pointsOf adds up the misses of a node since its last completion. The death of a session counts once.
func (j *judge) pointsOf(node string, us int64) (points int) {
	ended := slices.DeleteFunc(slices.Clone(j.log.attempts), func(a *attempt) bool {
		return a.end == nil || a.end.us > us || nodeOf(a.session) != node
	})
	slices.SortStableFunc(ended, func(a, b *attempt) int { return cmp.Compare(a.end.us, b.end.us) })
	died := map[string]bool{}
	for _, a := range ended {
		switch {
		case a.end.verb == "C":
			points = 0
		case !a.end.isMiss(), died[a.session]:
		case a.end.isCrash():
			died[a.session] = true
			points += crashPoints
		case slices.ContainsFunc(j.runs.byJob[a.key], func(r *run) bool { return r.claim == a && r.cause == "timeout" }):
			points += crashPoints
		default:
			points++
		}
	}
	return points
}

// mayLeave reports whether the claims of a step may pass over a job. The job must be at risk. It
// must have mostly missed on that node, or the node must be doubtful. For pull workers the risk is
// enough, because the log does not say for which of them a node has asked.
func (j *judge) mayLeave(s history.Step, id string) bool {
	node, missed, settings := nodeOf(s.Who), j.missesOf(key{s.Queue, id}, s.US), j.h.Run.Settings
	if !missed.isAtRisk() {
		return false
	}
	isPulled := settings.PullWorkers > 0 && cmp.Or(settings.PullQueue, s.Queue) == s.Queue
	return isPulled || missed.areMostlyOn(node) || max(j.pointsOf(node, s.US), j.pointsOf(node, s.US-clockSlop)) >= doubtfulFrom
}
