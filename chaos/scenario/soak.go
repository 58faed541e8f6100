package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

var soak = Scenario{
	Name: "soak", Says: "all features run under ever new names, while nodes are killed and restarted and an operator acts: no job is lost, and nothing keeps growing in Redis or in a node",
	Settings: cluster(4, 0, time.Hour, unique, schedules(2), func(s *history.Settings) { s.Soak, s.Work.Grouped, s.Work.GroupedQueue = true, 300, s.Queues[0] }),
	Bars:     bars(), jobsPerSecond: 10,
	plan:  repeat(2*sec, 8*sec, inTurn(lasts("kill", "random", 0, 3*sec), lasts("term", "random", 0, sec), killProducer, lasts("kill", "random", 0, 0), lasts("rolling", "all", 0, 0))),
	needs: needs{"kills mid-job": 1},
}

// machineSoak has no judged flows, since they would be kept to the end. Its rounds have flows.
func machineSoak() Scenario {
	s := onMachines("machine-soak", "the soak on three machines, which fail one after the other: nothing confirmed is undone, no healthy job dies or is held up, and nothing keeps growing", time.Hour, nil)
	s.Settings.Nodes, s.Settings.Soak, s.Settings.Work.Once = 4, true, 100
	s.plan, s.jobsPerSecond = loseMachines(10*sec, 20*sec), 10
	delete(s.needs, "ended flows")
	return s
}
