package scenario

import (
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// editScenarios test "kelpie jobs edit". A move to another queue takes several steps, so a job could be lost or
// doubled if the command dies between them. These plans kill only nodes: the run itself starts and kills the
// command when Work.Edited is set (see chaos/edits.go).
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run.
//   - Bars are upper limits for measured figures. limits() allows no lost job.
//   - "needs" says how often events must happen for the run to count.
//   - Cases are the ids of failures in chaos/cases.md that the scenario tests.
var editScenarios = []Scenario{
	{
		Name: "edits", Says: "jobs are edited and moved, while nodes and the editing command are killed: no job is lost or in two queues, and each runs with its new values",
		Cases: []string{"C006"}, Settings: cluster(3, 2_000, 20*sec, edited), Bars: limits(),
		plan: killsInTurn, needs: editNeeds,
	},
	{
		Name: "cluster-edits", Says: "jobs are edited and moved between the masters of a Redis Cluster, while nodes and the editing command are killed: the same must hold",
		Settings: cluster(3, 2_000, 20*sec, sharded, edited), Server: Server{Cluster: true}, Bars: limits(),
		plan: killsInTurn, needs: editNeeds,
	},
}

// edited keeps many jobs delayed or waiting, so that each command finds some. The producers only enqueue, because a
// later call such as a cancel would look for a job in its old queue.
func edited(s *history.Settings) {
	s.Workers, s.Settle = 4, 25*sec
	s.Work = history.Work{
		Edited: true, Producers: 2, Shortest: 20 * ms, Longest: 100 * ms, Delayed: 600, Later: 4 * sec,
		Failing: 150, Doomed: 10, Once: 400, Chosen: 300, Batched: 200,
	}
}

var editNeeds = needs{
	"kills mid-job": 1, "sweeper kills": 1, evidence.KilledBeforeArrival: 2, evidence.KilledAfterArrival: 2,
	evidence.MovedJobs: 100, evidence.EditedRuns: 100, evidence.EditedPayloads: 1, evidence.MovedOnlyAttempts: 20,
}
