package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

var soak = Scenario{
	Name: "soak", Says: "all features run under ever new names, while nodes are killed and restarted and an operator acts: no job is lost, and nothing keeps growing in Redis or in a node",
	Settings: cluster(4, 0, time.Hour, unique, schedules(2), func(s *history.Settings) { s.Soak, s.Work.Grouped = true, 300 }),
	Bars:     bars(), jobsPerSecond: 10,
	plan:  repeat(2*sec, 8*sec, inTurn(lasts("kill", "random", 0, 3*sec), lasts("term", "random", 0, sec), killProducer, lasts("kill", "random", 0, 0), lasts("rolling", "all", 0, 0))),
	needs: needs{"kills mid-job": 1},
}
