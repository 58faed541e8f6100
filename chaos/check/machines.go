package check

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// Kelpie can run on three machines, each with Redis, a Sentinel and a node. It then promises that the failure of
// one machine undoes no confirmed write, and pauses work only briefly. For chaos runs that break such machines, the
// judge checks that the log never went back, and measures the longest time in which no job started.
//
// Faults that make a machine sick, for example with a slow disk, check Kelpie's reaction themselves while they run.
// The judge only turns their findings into violations.

// relayedRows is a name for Coverage: rows that have left an outbox.
const relayedRows = "relayed rows"

// slowPause is the pause, in ms, above which the loss of a master counts as slow. Clients repeat a failed call for
// that long.
const slowPause = 10_000

// slowStop is the pause, in ms, above which a graceful stop of the master counts as slow.
const slowStop = 5000

// machinePause is the name of the measure for the longest pause of all work.
const machinePause = "machine_pause_max_ms"

// sickRule is the name of the invariant about sick machines.
const sickRule = "sick"

func (b *fault) onMachine() bool { return strings.HasPrefix(b.kind, "machine-") }

// machineFailedBefore reports whether a fault of a machine was in effect shortly before a step of the log. The
// argument "us" is the length of that period in µs. Such a fault may have stopped all work.
func (j *judge) machineFailedBefore(s history.Step, us int64) bool {
	return j.faults.during(j.at(s)-us, j.at(s), (*fault).onMachine) != nil
}

// checkMachines checks that no confirmed write was undone, and measures for how long each fault paused the work.
func (j *judge) checkMachines() {
	if !slices.ContainsFunc(j.faults.all, (*fault).onMachine) {
		return
	}
	for _, s := range j.h.Steps {
		if s.Back { // the recorder of the log reads only confirmed entries, so none may vanish
			j.violated(Lost, "the log of %s was confirmed beyond entry %d, and went back to it", s.Queue, s.Index)
		}
	}
	for _, c := range j.calls.all {
		if c.Client == "outbox" && c.phase == history.OK {
			j.events[relayedRows]++
		}
	}
	j.checkSickness()
	m := j.v.Measures
	m["master_losses"], m["slow_master_losses"], m[machinePause] = 0, 0, 0
	if j.h.Final != nil {
		m["machine_restarts"] = float64(j.h.Final.Restarts)
	}
	for _, b := range j.faults.all {
		if b.is("machine-blackout", "machine-disks-fill") || strings.HasPrefix(b.kind, "machine-power-") {
			continue
		}
		pause := j.pauseAfter(b)
		j.pauses = append(j.pauses, pause)
		m[machinePause] = max(m[machinePause], pause.ms())
		if b.plan.Aim != "master" || !b.is("machine-kill", "machine-wipe", "machine-freeze", "machine-cut") {
			continue
		}
		m["master_losses"]++
		if pause.ms() > slowPause || j.enqueueFailed(b) {
			m["slow_master_losses"]++
		}
	}
}

// checkSickness records the broken promises that the faults have found as violations. It also checks that at most
// half of the master's graceful stops were slow.
func (j *judge) checkSickness() {
	for _, e := range j.h.FaultEvents {
		if e.Phase == machines.Wrong {
			j.violated(sickRule, "fault %d, %s at %s: %s", e.N, e.Kind, e.Target, e.Note)
		}
	}
	stops, slow := 0, 0
	for _, b := range j.faults.all {
		j.checked(sickRule, 1)
		if b.is("machine-stop") && b.plan.Aim == "master" {
			stops++
			if j.pauseAfter(b).ms() > slowStop {
				slow++
			}
		}
	}
	if stops > 0 {
		j.v.Measures["slow_master_stops"] = float64(slow)
	}
	if 2*slow > stops {
		j.violated(sickRule, "%d of %d stops of the master paused work for more than 5 s", slow, stops)
	}
}

// workPause is a time in which no job started. Both ends are µs by the clock of the test machine.
type workPause struct{ from, to int64 }

func (p workPause) ms() float64 { return float64(p.to-p.from) / 1000 }

// pauseAfter returns the longest pause that began during a fault.
func (j *judge) pauseAfter(b *fault) (longest workPause) {
	last := b.hits[0].T
	until := min(b.end, j.h.Run.Begin+j.h.Run.Settings.Duration.Microseconds()) // no jobs arrive after Duration
	for _, r := range j.runs.all {
		if r.T <= last || last > until {
			continue
		}
		if pause := (workPause{last, r.T}); pause.ms() > longest.ms() {
			longest = pause
		}
		last = r.T
	}
	return longest
}

// stallBehind returns a stall of the test computer that may have pushed a measure over its limit, or nil. All three
// machines are simulated on that computer, so its stall pauses them all. Only the limit on pauses can be excused in
// this way, and only if the computer stalled during each pause that was too long, or just before it.
func (j *judge) stallBehind(bar history.Bar) (found *evidence.Stall) {
	if bar.Measure != machinePause {
		return nil
	}
	for _, pause := range j.pauses {
		if pause.ms() <= bar.Most {
			continue
		}
		i := slices.IndexFunc(j.h.Stalls, func(s evidence.Stall) bool {
			return s.T <= pause.to && s.T+s.Took+aftermath.Microseconds() >= pause.from
		})
		if i < 0 {
			return nil
		}
		found = &j.h.Stalls[i]
	}
	return found
}

// enqueueFailed reports whether a producer got an error for an enqueue that began during a fault.
func (j *judge) enqueueFailed(b *fault) bool {
	return slices.ContainsFunc(j.calls.all, func(c *call) bool {
		return c.Verb == "enqueue" && c.phase != history.OK && c.T >= b.begin && c.T-aftermath.Microseconds() <= b.end
	})
}
