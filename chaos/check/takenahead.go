package check

import (
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// A node prefetches short jobs: it takes them "ahead", before a slot is free for them. Chaos runs with a delayed
// network (--delays) make nodes do that. Such a job counts as active although it has not started, which could harm
// a job with only one attempt left, a group or an earlier crash. Those jobs must never be prefetched.
//
// Neither the log of a queue nor a node's own record of its handlers says which jobs were prefetched, so the judge
// infers that from the times at which handlers started. It also measures how many jobs run again after each kill.
// ahead.go covers the prefetch of pull workers.

// mostClaims returns how many jobs a node may claim in one call to Redis.
func mostClaims(s history.Settings) int {
	claims := (s.Workers + s.PullAhead) * max(1, s.PullWorkers) // all pull workers may ask one node
	if s.Workers > 0 && (s.PullWorkers == 0 || s.PullQueue != "") {
		claims += max(200, 4*s.Workers) // the jobs that a node may prefetch
	}
	return claims
}

// checkTakenAhead checks that the jobs which a node prefetched were allowed to be prefetched. If a job is claimed
// for a free slot, that slot stays empty until the job starts. So if other handlers filled all slots between a
// job's claim and its start, the job must have been prefetched.
func (j *judge) checkTakenAhead() {
	if j.h.Run.Settings.RoundTrip == 0 {
		return
	}
	filled := j.timesOfFullSlots()
	for _, r := range j.runs.all {
		a := r.claim
		if r.Worker != "" || a == nil || a.lost {
			continue
		}
		times := filled[process{r.Node, r.PID}]
		i, _ := slices.BinarySearch(times, j.at(history.Step{US: a.us, T: r.T}))
		if i < len(times) && times[i] < r.T {
			j.events[takenAhead]++
			j.checkMayWait(a, r.Node, false)
		}
	}
}

// timesOfFullSlots returns, for each process of a node, the times at which a handler started in its last free slot.
func (j *judge) timesOfFullSlots() map[process][]int64 {
	running, times := map[process]int{}, map[process][]int64{}
	for _, m := range j.h.Marks {
		p := process{m.Node, m.PID}
		switch {
		case m.Worker != "":
		case m.E == "end":
			running[p]--
		case m.E == "start":
			running[p]++
			if running[p] == j.h.Run.Settings.Workers {
				times[p] = append(times[p], m.T)
			}
		}
	}
	for _, list := range times {
		slices.Sort(list)
	}
	return times
}

// measureRepeats counts the jobs that ran again because of each fault that killed a process.
func (j *judge) measureRepeats(all []Duplicate) {
	byFault := map[int]int{}
	for _, d := range all {
		byFault[d.Fault]++
	}
	kills, sum, most := 0, 0, 0
	for _, f := range j.faults.all {
		if slices.ContainsFunc(f.hits, func(h history.FaultEvent) bool { return h.Signal == "KILL" }) {
			kills++
			sum += byFault[f.n]
			most = max(most, byFault[f.n])
		}
	}
	if kills > 0 {
		j.v.Measures["repeats_per_kill"] = float64(sum) / float64(kills)
		j.v.Measures["repeats_per_kill_max"] = float64(most)
	}
}
