package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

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

// standStill lets each fault last for some looks beyond the time within which it must be reported. The plan depends
// on these times, so it ignores the option Duration.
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
	add("kill", "all", 5*minute) // a shorter outage is no problem for the schedule

	later := []func(){func() { add("drain", "all", 3*minute) }, func() { add("fail-handlers", "all", 2*minute) }}
	for _, i := range p.rand.Perm(len(later)) {
		p.cursor += p.between(20*sec, 30*sec)
		later[i]()
	}
}
