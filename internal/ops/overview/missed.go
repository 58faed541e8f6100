package overview

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A schedule has a gap if some of its ticks have started no run, as during an outage. One outage causes gaps in
// many schedules, so they share the single problem "missed", which is worded here.

// missedBy returns what the problem "missed" says about one schedule. late is the problem that says that this
// schedule is late, or zero.
func (s *Snapshot) missedBy(info *queue.ScheduleInfo, late Problem, silences map[string]store.Silence) sickLine {
	missed, name := scheduler.Missed(info.Name, queuecontrol.Private.Watch(info).Missed), info.Job.Queue
	p := Problem{Rule: RuleMissed, Key: string(RuleMissed), Queue: name, Action: ActionSchedule, Schedule: info.Name, owedTick: missed.Tick, gaps: queuecontrol.Private.Watch(info).Reported}
	p.Title, p.Detail = missed.Title, strings.TrimSpace(late.Title+" "+late.Detail)
	p.Advice = missed.Advice
	// Another cause of the lateness, such as a run that hangs, must be removed first.
	if info.LateCause != lateness.GivenUp {
		p.Advice = cmp.Or(late.Advice, missed.Advice)
	}
	// An operator who has silenced the host or the line expects its gaps. These gaps get a key of their own, so that other gaps are still reported.
	for _, key := range []string{"missed:" + name, "unserved:" + name, "line:" + info.Job.Kind, "schedule:" + info.Name} {
		if silence := s.silenceOf(key, silences); silence.Key != "" {
			p.Key, p.Silence = "missed:"+name, silence
			break
		}
	}
	return sickLine{Problem: p, kind: info.Job.Kind}
}

// allMissed merges the gaps of several schedules into one problem, which names the schedules and their hosts.
func allMissed(some []sickLine) Problem {
	p := some[0].Problem
	p.Queue = ""
	if len(some) == 1 {
		return p
	}
	var names, hosts []string
	for _, l := range some {
		name := l.Schedule
		if cronqueue.Is(l.Queue) {
			name = l.kind
		}
		names = append(names, name)
		if host := cronqueue.Host(l.Queue); host != "" {
			hosts = append(hosts, host)
		}
	}
	distinct := func(all []string) string { return firstNames(slices.Compact(slices.Sorted(slices.Values(all)))) }
	p.Detail, p.Title = "For example: "+p.Title, "Runs have not started: "+distinct(names)
	if len(hosts) > 0 {
		p.Title += ", on " + distinct(hosts)
	}
	p.Title += "."
	return p
}
