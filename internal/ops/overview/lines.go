package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// namedInLines is how many hosts or lines a problem names.
const namedInLines = 5

// notForLines are the rules that say nothing new about a queue of lines. Its schedules report the same.
var notForLines = []Rule{RuleUnserved, RuleDead, RuleDropped, RuleBehind, RuleStuck, ruleLeft}

// sickLine is the problem of a crontab's line on one host. Those with one key make one problem.
type sickLine struct {
	Problem
	kind   string
	isDead bool
}

// findSickLines takes the problems of lines out of those of all schedules, and returns the others.
func (s *Snapshot) findSickLines(all []Problem, silences map[string]store.Silence) (others []Problem) {
	s.sickLines = nil
	for _, p := range all {
		i, isStored := slices.BinarySearchFunc(s.Schedules, p.Schedule, func(i queue.ScheduleInfo, name string) int { return cmp.Compare(i.Name, name) })
		if !isStored || !cronqueue.Is(p.Queue) {
			others = append(others, p)
			continue
		}
		info := &s.Schedules[i]
		l := sickLine{Problem: p, kind: info.Job.Kind, isDead: info.Failed.State == queue.Dead && !info.Paused}
		l.Rule, l.Key = RuleLine, string(RuleLine)+":"+l.kind
		switch isOrphan := info.LateCause != "" && !info.Paused && !s.hasAgent(p.Queue, l.kind); {
		case isOrphan && p.Queue == cronqueue.Shared:
			l.Title, l.Detail, l.Job = "Line "+l.kind+" is late, and no agent has it.", "", ""
			l.Advice = "start an agent that has the line; if you have deleted it: kelpie schedules remove " + info.Name
		case isOrphan && !l.isDead:
			l.Rule, l.Key = RuleUnserved, string(RuleUnserved)+":"+p.Queue
		}
		l.Silence = s.silenceOf(l.Key, silences)
		s.sickLines = append(s.sickLines, l)
	}
	return others
}

// hasAgent reports whether one polls for a line. Unlike Served.Kind, it does not change while a node starts.
func (s *Snapshot) hasAgent(name, kind string) bool {
	return slices.ContainsFunc(s.Served.Live, func(n queue.NodeInfo) bool { return slices.Contains(n.Pulled[name], kind) })
}

// lineProblems returns one problem for each line, and one for each host that does not take its lines.
func (s *Snapshot) lineProblems() (all []Problem) {
	byKey := map[string][]sickLine{}
	for _, l := range s.sickLines {
		byKey[l.Key] = append(byKey[l.Key], l)
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		if some := byKey[key]; some[0].Rule == RuleLine {
			all = append(all, onAllHosts(some))
		} else {
			all = append(all, s.withoutAgent(some))
		}
	}
	return all
}

// onAllHosts gives the details of the newest dead run, or else of the first host.
func onAllHosts(some []sickLine) Problem {
	dead := filter(some, func(l sickLine) bool { return l.isDead })
	late := filter(some, func(l sickLine) bool { return !l.isDead })
	p := some[0].Problem
	if len(dead) > 0 {
		p = slices.MaxFunc(dead, func(a, b sickLine) int { return cmp.Compare(a.Job, b.Job) }).Problem // the ids of runs begin with their time
	}
	if len(some) == 1 {
		return p
	}
	hosts := func(lines []sickLine) string {
		return firstNames(view.Map(lines, func(l sickLine) string { return cmp.Or(cronqueue.Host(l.Queue), "any host") }))
	}
	p.Detail = "For example: " + p.Title + " " + p.Detail
	switch kind := some[0].kind; {
	case len(late) == 0:
		p.Title = fmt.Sprintf("%s failed on %s.", kind, hosts(dead))
	case len(dead) == 0:
		p.Title = fmt.Sprintf("%s is late on %s.", kind, hosts(late))
	default:
		p.Title = fmt.Sprintf("%s failed on %s, and is late on %s.", kind, hosts(dead), hosts(late))
	}
	return p
}

func (s *Snapshot) withoutAgent(some []sickLine) Problem {
	first := some[0]
	host := cronqueue.Host(first.Queue)
	p := Problem{
		Key: first.Key, Rule: RuleUnserved, Queue: first.Queue, Silence: first.Silence,
		Title:  fmt.Sprintf("%s runs no crontabs: its agent is away.", host),
		Detail: "These lines are late: " + firstNames(view.Map(some, func(l sickLine) string { return l.kind })) + ".",
		Advice: `start the host, or look at "journalctl -u kelpie-cron" there; if it is gone for good: kelpie schedules remove --host ` + host,
	}
	if s.isPulled(first.Queue) {
		p.Title = fmt.Sprintf("The agent of %s lacks some of its lines.", host)
		p.Advice = `put them back or correct them, and run "kelpie cron check" there; to give one up: kelpie schedules remove ` + first.Schedule
	}
	return p
}

func firstNames(all []string) string {
	text := strings.Join(first(all, namedInLines), ", ")
	if more := len(all) - namedInLines; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
