package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// An agent is the process "kelpie cron", which runs the crontab entries ("lines") of one host. Most of its troubles
// show in the schedules of these entries. The rules here report those that do not: two agents with the same host
// name, as after cloning a machine; a host that may have been renamed; faults in crontabs that the agent cannot
// report itself; and a namespace that is close to its limit of schedules.

const (
	ruleAgent         Rule = "agent"
	ruleScheduleLimit Rule = "schedule-limit"
)

// nearlyAllSchedules is the number of schedules from which a namespace needs an operator.
const nearlyAllSchedules = schedulestore.MaxSchedules * 9 / 10

// agent is what the nodes know of one process of "kelpie cron" from its polls.
type agent struct {
	nodestore.PullWorkerInfo
	lines []string // the kinds of the first lines that it polls for; nil if a node had no room to list them
}

// sharesLineWith reports whether two agents poll for the same line. If the lines of one are unknown, it assumes
// that they do, because a second agent with the same host name is usually a clone of the first.
func (a agent) sharesLineWith(other agent) bool {
	if a.lines == nil || other.lines == nil {
		return true
	}
	return slices.ContainsFunc(a.lines, func(line string) bool { return line != cronqueue.FaultsKind && slices.Contains(other.lines, line) })
}

// agentProblems returns the problems that the agents cannot report through a schedule.
func agentProblems(live []nodestore.NodeInfo) (all []Problem) {
	byHost := map[string][]agent{}
	for _, n := range live {
		for _, same := range n.PullWorkers {
			for _, w := range same.Workers {
				if host := cronqueue.HostOfAgent(w.Name); host != "" {
					byHost[host] = append(byHost[host], agent{w, same.Kinds})
				}
			}
		}
	}
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		agents := byHost[host]
		if addresses := twinAddresses(agents); addresses != nil {
			all = append(all, Problem{
				Key: "agent:" + host + ":twice", Rule: ruleAgent, Queue: cronqueue.Of(host),
				Title:  fmt.Sprintf("Several agents have the host name %s.", host),
				Detail: "They call from " + firstNames(addresses) + ", and each run of a line goes to only one of them. One may be a clone of the other.",
				Advice: "stop kelpie-cron on the clone, or give the clone its own host name and token; agents that should share their runs need --name",
			})
		}
		if at := slices.IndexFunc(agents, func(a agent) bool { return a.FormerHost != "" }); at >= 0 {
			all = append(all, nameInDoubt(host, agents[at]))
		}
		most := slices.MaxFunc(agents, func(a, b agent) int { return cmp.Compare(a.UnreportedFaults, b.UnreportedFaults) }).UnreportedFaults
		if most > 0 {
			all = append(all, Problem{
				Key: "agent:" + host + ":faults", Rule: ruleAgent, Queue: cronqueue.Of(host),
				Title:  fmt.Sprintf("The crontabs of %s have %s, so some lines may not run.", host, count(int64(most), "fault")),
				Detail: fmt.Sprintf("The agent cannot list the faults, because the nodes refuse its schedule %s.%s.", cronqueue.FaultsKind, host),
				Advice: `"journalctl -u kelpie-cron" there shows the faults, and why the schedule is refused`,
			})
		}
	}
	return all
}

func nameInDoubt(host string, a agent) Problem {
	return Problem{
		Key: "agent:" + a.PresentHost + ":renamed", Rule: ruleAgent, Queue: cronqueue.Of(host),
		Title: fmt.Sprintf("The host %s was called %s, and may have been renamed or cloned.", a.PresentHost, a.FormerHost),
		Detail: fmt.Sprintf("Until you decide, it runs its lines by its own clock, and reports no run. The pauses of %s apply, and lines with on=%[1]s do not run there.",
			a.FormerHost),
		Advice: fmt.Sprintf("on %s, confirm the rename: kelpie cron host %s; or, if it is a new host: kelpie cron host %[1]s", a.PresentHost, a.FormerHost),
	}
}

// mayBeRenamed reports whether the host of a queue may have been renamed. The advice for an absent
// host, to remove its schedules, would then do harm.
func mayBeRenamed(live []nodestore.NodeInfo, name string) bool {
	return slices.ContainsFunc(live, func(n nodestore.NodeInfo) bool {
		return slices.ContainsFunc(n.PullWorkers, func(same nodestore.PullWorkersInfo) bool {
			return slices.ContainsFunc(same.Workers, func(w nodestore.PullWorkerInfo) bool { return w.FormerHost != "" && cronqueue.Of(w.FormerHost) == name })
		})
	})
}

// twinAddresses returns the address of each process that polls for the same line as another process.
func twinAddresses(agents []agent) []string {
	byID := map[string]string{}
	for _, a := range agents {
		isTwin := func(other agent) bool {
			return other.AgentID != "" && other.AgentID != a.AgentID && a.sharesLineWith(other)
		}
		if a.AgentID != "" && slices.ContainsFunc(agents, isTwin) {
			byID[a.AgentID] = a.Address
		}
	}
	return slices.Sorted(maps.Values(byID))
}

func (s *Snapshot) scheduleLimitProblems() []Problem {
	if len(s.Schedules) < nearlyAllSchedules {
		return nil
	}
	return []Problem{{
		Rule:   ruleScheduleLimit,
		Title:  fmt.Sprintf("The namespace has %s of at most %s schedules.", digits(int64(len(s.Schedules))), digits(schedulestore.MaxSchedules)),
		Detail: "At the limit, new schedules and new lines of crontabs are refused.",
		Advice: `remove the lines of retired hosts with "kelpie schedules remove --host HOST", or move some hosts to another namespace`,
	}}
}
