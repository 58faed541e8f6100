package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// When work stands still, "kelpie top" must show the operator a problem, and in a healthy cluster it must show
// none. A long or calm chaos run calls that command every 5 s, and each call is a "look". The judge finds the
// troubles of the run by itself, from the log of each queue, the records of the handlers and the faults. It knows
// none of Kelpie's rules for problems, so that a mistake in these rules is not repeated here.
//
// Suppose that all nodes are killed at 02:00:00, and that a job is enqueued at 02:00:10. From 02:02:10 on the queue
// stands still. Each look from 02:03:10 on must have a problem that names the queue, until a job starts there.

const (
	toldRule  = "told"
	quietRule = "quiet"

	toldWithin   = 60 * second  // a trouble must be shown this long after its start
	stalledAfter = 120 * second // a queue stands still if a due job waits this long without any progress
	failingAfter = 60 * second  // a kind is failing after this long with errors and no success
	manyErrors   = 10

	// endsSooner is how long before the end of a trouble its problem may end. For example, a node shows as resumed
	// a moment before it claims a job.
	endsSooner = 5 * second
)

// trouble is a time in which work was not done.
type trouble struct {
	event    string // its name in Coverage
	what     string // its description in the text of a violation
	from, to int64  // in µs, by the clock of the test machine
	isNamed  func(evidence.Problem) bool
}

// checkTold checks that each look during a trouble has a problem about it. A look that has failed is accepted,
// because the command then says that Redis cannot be read.
func (j *judge) checkTold() {
	if len(j.h.Looks) == 0 {
		return
	}
	for _, t := range slices.Concat(j.stalledQueues(), j.failingKinds(), j.refusals(), j.gapsOfSchedules()) {
		looks := slices.DeleteFunc(slices.Clone(j.h.Looks), func(l evidence.Look) bool {
			return l.T < t.from+toldWithin || l.End > t.to-endsSooner || l.Error != ""
		})
		if len(looks) == 0 {
			continue
		}
		j.events[t.event]++
		j.checked(toldRule, len(looks))
		if at := slices.IndexFunc(looks, func(l evidence.Look) bool { return !slices.ContainsFunc(l.Problems, t.isNamed) }); at >= 0 {
			j.violated(toldRule, "%s since second %d of the run, but at second %d no problem said so", t.what, j.secondOf(t.from), j.secondOf(looks[at].T))
		}
	}
}

func (j *judge) secondOf(t int64) int64 { return (t - j.h.Run.Begin) / second }

// stalledQueues finds the times in which a due job waited, while no attempt of its queue began or ended.
func (j *judge) stalledQueues() (all []trouble) {
	for _, name := range j.h.Run.Settings.Queues {
		attempts := slices.DeleteFunc(slices.Clone(j.log.attempts), func(a *attempt) bool { return a.queue != name })
		var progress []int64
		for _, a := range attempts {
			progress = append(progress, a.us)
			if a.end != nil {
				progress = append(progress, a.end.us)
			}
		}
		slices.Sort(progress)
		for i := 1; i < len(progress); i++ {
			if from, to := progress[i-1], progress[i]; to-from > stalledAfter {
				all = append(all, j.stallWithin(name, attempts, from, to)...)
			}
		}
	}
	return all
}

// stallWithin judges a time without progress, given in µs of Redis's clock.
func (j *judge) stallWithin(name string, attempts []*attempt, from, to int64) []trouble {
	firstDue := to
	for _, a := range attempts {
		if a.ready > 0 && a.us >= to {
			firstDue = min(firstDue, a.ready)
		}
	}
	begin, end := j.at(history.Step{US: max(from, firstDue)}), j.at(history.Step{US: to})
	isOrdered := j.log.held(name, from, to) || j.h.Run.Settings.Work.HasGroups(name)
	// A node that is killed or stopped has no free worker either, so that excuses a wait only without a fault.
	areAllBusy := !j.slots.free(from, to) && j.faults.during(begin, end, func(*fault) bool { return true }) == nil
	if isOrdered || areAllBusy {
		return nil
	}
	isNamed := func(p evidence.Problem) bool {
		return p.Queue == name && !slices.Contains([]string{"dead", "schedule", "missed"}, p.Rule) // these are about other jobs
	}
	return []trouble{{evidence.StalledQueues, "queue " + name + " has stood still", begin + stalledAfter, end, isNamed}}
}

// failingKinds finds the times in which handlers only failed. Nearly all jobs of a run have one kind.
func (j *judge) failingKinds() (all []trouble) {
	ended := slices.DeleteFunc(slices.Clone(j.runs.all), func(r *run) bool { return r.outcome != "ok" && r.outcome != "fail" })
	slices.SortFunc(ended, func(a, b *run) int { return cmp.Compare(a.ended, b.ended) })
	isNamed := func(p evidence.Problem) bool { return strings.Contains(p.Title, "kind chaos.") }
	var errors []*run
	for _, r := range ended {
		if r.outcome == "fail" {
			errors = append(errors, r)
			continue
		}
		otherJob := slices.IndexFunc(errors, func(e *run) bool { return e.key() != errors[0].key() })
		if len(errors) >= manyErrors && otherJob > 0 {
			from := max(errors[0].ended+failingAfter, errors[max(manyErrors-1, otherJob)].ended)
			all = append(all, trouble{evidence.FailingKinds, "each attempt of the run's kind has failed", from, r.ended, isNamed})
		}
		errors = nil
	}
	return all
}

// refusals returns the faults during which Redis answers, but takes no jobs.
func (j *judge) refusals() (all []trouble) {
	isNamed := func(p evidence.Problem) bool { return p.Rule == "memory" || p.Rule == "writes" }
	for _, f := range j.faults.all {
		if f.is("redis-full", "redis-disk") && f.heal != never {
			all = append(all, trouble{evidence.LongRefusals, "Redis has refused jobs", f.hits[0].T, f.heal, isNamed})
		}
	}
	return all
}

// gapsOfSchedules finds the ticks that got no job. That is certain only once a later tick has fired, so the trouble
// begins then. It lasts to the end of the run, since nobody runs the ticks by hand.
func (j *judge) gapsOfSchedules() (all []trouble) {
	const longestExcused = 300_000 // ms: a shorter gap may be a planned reboot
	jobs := map[string]map[int64]key{}
	for k, t := range j.log.ticks {
		if jobs[t.schedule] == nil {
			jobs[t.schedule] = map[int64]key{}
		}
		jobs[t.schedule][t.due] = k
	}
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		isNamed := func(p evidence.Problem) bool { return strings.Contains(p.Title+p.Detail, name) }
		fired := slices.Sorted(maps.Keys(jobs[name]))
		for i := 1; i < len(fired); i++ {
			if gap := fired[i] - fired[i-1]; gap > longestExcused {
				from := j.at(history.Step{US: j.log.of(jobs[name][fired[i]]).us})
				all = append(all, trouble{evidence.GapsOfSchedule, fmt.Sprintf("%s has lost the ticks of %d s", name, gap/1000), from, never, isNamed})
			}
		}
	}
	return all
}

// checkQuiet checks that a healthy cluster has no problem. A soak on one Redis counts as healthy, because each of its
// nodes is back within seconds.
func (j *judge) checkQuiet() {
	isHealthySoak := j.h.Run.Settings.Soak && !slices.ContainsFunc(j.faults.all, (*fault).onMachine)
	if !j.h.Run.IsCalm() && !isHealthySoak {
		return
	}
	j.checked(quietRule, len(j.h.Looks))
	seen := map[string]bool{}
	for _, l := range j.h.Looks {
		if l.Error != "" && !seen[l.Error] {
			seen[l.Error] = true
			j.violated(quietRule, "at second %d of the run, kelpie top failed: %s", j.secondOf(l.T), l.Error)
		}
		for _, p := range l.Problems {
			if !seen[p.Key] && !j.isTrueAnyway(p) {
				seen[p.Key] = true
				j.violated(quietRule, "at second %d of the run there was the problem %s: %s %s", j.secondOf(l.T), p.Key, p.Title, p.Detail)
			}
		}
	}
}

// isTrueAnyway reports whether a problem is about the settings of Redis, or about a harm that the load does on purpose.
func (j *judge) isTrueAnyway(p evidence.Problem) bool {
	switch p.Rule {
	case "persistence", "eviction", "memory", "dead":
		return true
	case "unserved", "stuck", "left": // a soak has further queues with a sick worker, and with jobs that have no worker
		return !slices.Contains(j.h.Run.Settings.Queues, p.Queue)
	}
	return p.Key == "failing:"+evidence.SickWorker
}
