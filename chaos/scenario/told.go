package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// standstills tests that "kelpie top" tells the operator when work is not getting done. It causes four troubles
// that each last for minutes. Meanwhile the run calls "kelpie top" every 5 s, and the judge checks that each
// trouble was shown in time.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run. With a duration of 0 it lasts as long as its plan.
//   - Bars are upper limits for measured figures. limits() allows no lost job.
//   - "needs" says how often events must happen for the run to count: "every" means once for each planned fault.
var standstills = Scenario{
	Name: "standstills",
	Says: "for minutes each attempt fails, all nodes are drained, all are dead, and Redis refuses writes: kelpie top names the kind, the queues, Redis and the schedule that has lost its ticks",
	Settings: cluster(3, 2_000, 0, func(s *history.Settings) {
		s.Work = history.Work{Producers: 1, Shortest: 5 * ms, Longest: 50 * ms, UsualBackoff: true, Attempts: 20, Schedules: 1, MayMissTicks: true}
		s.Settle = 2 * time.Minute
	}),
	Bars: limits(),
	plan: standStill,
	needs: needs{
		"faults": every, evidence.FailingKinds: 1, evidence.StalledQueues: 4, evidence.LongRefusals: 1, evidence.GapsOfSchedule: 1,
	},
}

// standStill lets each fault last 20 to 30 s longer than the time within which "kelpie top" must report it, so that
// several calls of the command fall into that time. The plan depends on these times, so it ignores the option
// Duration.
func standStill(p *planner) {
	const minute = time.Minute
	add := func(kind, aim string, toldAfter time.Duration) {
		p.addAndWait(history.Fault{Kind: kind, Aim: aim, For: toldAfter + p.between(20*sec, 30*sec)})
	}
	p.end, p.cursor = 0, p.between(2*sec, 5*sec)

	// Redis refuses writes in the middle of the time without nodes. The producers make it notice its full disk.
	killedAt := p.cursor
	p.cursor += p.between(20*sec, 60*sec)
	add("redis-disk", "redis", minute)
	p.cursor = killedAt
	add("kill", "all", 5*minute) // the judge excuses a shorter gap in the ticks of the schedule

	later := []func(){func() { add("drain", "all", 3*minute) }, func() { add("fail-handlers", "all", 2*minute) }}
	for _, i := range p.rand.Perm(len(later)) {
		p.cursor += p.between(20*sec, 30*sec)
		later[i]()
	}
}
