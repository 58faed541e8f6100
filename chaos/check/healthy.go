package check

import (
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// In a soak test, which is a long chaos run, healthy jobs share the cluster with troubles: nodes are killed, one
// "sick" pull worker fails or crashes on each job, one tenant's jobs always fail, and jobs without a worker pile
// up. The rule "healthy" checks that the healthy jobs do not suffer from that. A job with at least three attempts
// must not die from crashes alone. A due job must start within 5 s, unless a pause, a limit, its group or busy
// workers give it a reason to wait.

const (
	healthy = "healthy" // the name of the rule

	// mostLate is how long a due job may wait without a reason, in µs. The time in which a machine is broken does
	// not count.
	mostLate      = 5 * second
	measureUnheld = "unheld_late_max_ms"

	// the time limit for moving a whole queue; usually enough even if the sweeper must finish the move
	longestMove = 15 * second
)

// checkHealthy checks that the troubles of a soak have neither killed nor held up a healthy job.
func (j *judge) checkHealthy() {
	if !j.h.Run.Settings.Soak {
		return
	}
	for _, k := range sorted(j.log.byJob) {
		j.checkUnharmed(k)
	}
	for _, u := range j.h.Usage {
		if u.Troubles != nil {
			j.checkTroubles(u.Troubles)
			j.events[machines.Backups] = int(u.Amounts[machines.Backups])
		}
	}
}

func (j *judge) checkUnharmed(k key) {
	j.checked(healthy, 1)
	attempts, job := j.log.byJob[k], j.log.space.Queue(k.queue).Job(k.id)
	hasFailed := slices.ContainsFunc(attempts, func(a *attempt) bool { return a.end != nil && a.end.isMiss() && !a.end.isCrash() })
	if job.Place == life.Dead && job.Max >= 3 && !hasFailed {
		j.violated(healthy, "%s has never failed, but is dead after %d crashes", k, job.Stalls)
	}
	for _, a := range attempts {
		if a.ready > 0 && !j.wasHeld(a, a.ready) {
			j.checkLateness(k.String(), j.at(history.Step{US: a.ready}), j.at(history.Step{US: a.us}))
		}
	}
}

// wasHeld reports whether busy workers, a pause, a limit or a group may have kept a job waiting between the time
// "since" (by Redis's clock) and its claim. Every job in a queue with groups counts as held, because groups.go
// judges those waits.
func (j *judge) wasHeld(a *attempt, since int64) bool {
	return !j.slots.free(since, a.us) || j.log.held(a.queue, since, a.us) || j.h.Run.Settings.Work.HasGroups(a.queue)
}

func (j *judge) checkTroubles(t *evidence.Troubles) {
	j.checked(healthy, t.Ended)
	j.events[evidence.RepairedJobs] = t.Repaired
	for _, harm := range t.Harms {
		j.violated(healthy, "beside a sick worker, %s", harm)
	}
	if t.Ended == 0 || t.SickNamed == 0 {
		j.violated(healthy, "%d healthy jobs have ended beside the sick worker, which was named %d times", t.Ended, t.SickNamed)
	}
	for _, wait := range t.Waits {
		j.checkLateness("a job beside the sick worker", wait[0], wait[1])
	}
	for _, move := range t.Moves {
		j.countMinute(evidence.MinutesWithMoves, move[0])
		if took := j.outsideFaults(move[0], move[1]); took > longestMove {
			j.violated(healthy, "a move of a queue began %d s into the run, and took %d ms", (move[0]-j.h.Run.Begin)/second, took/1000)
		}
	}
}

// outsideFaults returns how many µs between from and to no machine was broken. It relies on the faults of a soak
// not overlapping.
func (j *judge) outsideFaults(from, to int64) int64 {
	late := to - from
	for _, b := range j.faults.all {
		if b.onMachine() { // such a fault may stop all work until the clients have found the new master
			late -= max(min(to-aftermath.Microseconds(), b.end)+aftermath.Microseconds()-max(from, b.begin), 0)
		}
	}
	return late
}

// checkLateness checks the time from when a job was due until it started.
func (j *judge) checkLateness(job string, from, to int64) {
	late := j.outsideFaults(from, to)
	j.v.Measures[measureUnheld] = max(j.v.Measures[measureUnheld], float64(late)/1000)
	if late > mostLate {
		j.violated(healthy, "%s was due %d s into the run, and waited for %d ms while nothing held it", job, (from-j.h.Run.Begin)/second, late/1000)
	}
}
