package check

import "github.com/kelpiehq/kelpie/chaos/history"

// A schedule must make exactly one job for each of its due times (ticks), even if the sweeper that fires it is
// killed. The schedules of a chaos run fire every second, so the judge knows every tick that must exist. It checks
// that each tick made a job and that this job ran, and measures how late the jobs were.

// tickEvery is the time between two ticks of a run's schedules, in ms.
const tickEvery = 1000

// tick is one due time of a schedule.
type tick struct {
	schedule string
	due      int64 // ms
}

// checkTicks checks that each tick of the run made a job that ran, and that schedules made no other jobs. The model
// in package life finds ticks that fired twice or early.
func (j *judge) checkTicks() {
	j.checked(ticks, j.log.n[history.Fire])
	jobs := map[tick]key{}
	for _, k := range sorted(j.log.stored) {
		t, fired := j.log.ticks[k]
		if fired && j.log.changes[history.Store][k] > 0 {
			jobs[t] = k
		}
		if c := j.runs.maker[k]; c != nil && c.Schedule != t.schedule || t.due%tickEvery != 0 {
			j.violated(ticks, "%s belongs to no tick of its schedule", k)
		}
	}
	for _, c := range j.calls.all {
		if c.Schedule == "" || c.phase != history.OK {
			continue
		}
		if j.h.Final == nil || !j.h.Final.Settled {
			j.undecided(ticks, "the run ended before its jobs did")
			return
		}
		for due := j.h.Run.FirstTick; due <= j.h.Run.LastTick; due += tickEvery {
			if k, fired := jobs[tick{c.Schedule, due}]; !fired && !j.h.Run.Settings.Work.MayMissTicks {
				j.violated(ticks, "tick %d of %s made no job", due, c.Schedule)
			} else if fired && len(j.runs.byJob[k]) == 0 {
				j.violated(ticks, "tick %d of %s made %s, which never ran", due, c.Schedule, k)
			}
		}
	}
}

// measureTicks measures how long after its tick each job was stored and claimed, also during
// faults.
func (j *judge) measureTicks() {
	var stored, claimed []float64
	for k, t := range j.log.ticks {
		if claims := j.log.byJob[k]; len(claims) > 0 && t.due >= j.h.Run.FirstTick && t.due <= j.h.Run.LastTick {
			stored = append(stored, float64(j.log.of(k).us-t.due*1000)/1000)
			claimed = append(claimed, float64(claims[0].us-t.due*1000)/1000)
		}
	}
	j.recordQuantile(stored, TickStoredP99, 0.99)
	j.recordQuantile(claimed, TickLateP50, 0.5)
	j.recordQuantile(claimed, TickLateP99, 0.99)
	j.recordQuantile(claimed, TickLateMax, 1)
}
