package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// cronOutages tests what an operator relies on who lets Kelpie's agent ("kelpie cron") run the crontabs of hosts.
// Each tick, which is a time at which an entry is due, must either succeed or be reported in a notification, even
// if many things break at once. An all-clear, the notification that a problem has ended, may come only after a
// success.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run. With a duration of 0 it lasts as long as its plan.
//   - "needs" says how often events must happen for the run to count: "every" means once for each planned fault.
var cronOutages = Scenario{
	Name: "cron-outages",
	Says: "three hosts run a crontab while all Redis servers stop for minutes and fail over, an agent is killed, a host is off, one is renamed, a file is blank, a log is blocked, and entries are slow, fail and hang: " +
		"no tick runs twice or early, each tick succeeds or is reported, and no all-clear comes without a success",
	Settings: cluster(3, 1_000, 0, func(s *history.Settings) { s.Crontabs = true }),
	Server:   Server{Fsync: "always", Sentinel: true},
	Loss:     history.Loss{Window: 2 * sec, Why: "replication is asynchronous"},
	plan:     badWeek,
	needs: needs{
		"faults": every, "failovers": 1, "jobs": 300, evidence.CronTicks: 140, evidence.RunsInOutage: 10, evidence.SkippedTicks: 1,
		evidence.UnfinishedRuns: 1, evidence.ReportedTicks: 10, evidence.CronAllClears: 1,
	},
}

// badWeek plans 13 ticks, a minute apart. The faults overlap, as they do in a real outage. Redis, the agents and the
// hosts are back before the tenth tick. That leaves time for the slowest message, which waits two minutes for the
// reports of the hosts, and begins that wait again after a failover. The plan depends on these waits of Kelpie, so
// it ignores the option Duration.
func badWeek(p *planner) {
	const minute = time.Minute
	tick := func(n int) time.Duration { return evidence.FirstCronTick + time.Duration(n)*minute }
	add := func(at, length time.Duration, kind, aim string) {
		p.cursor = at
		p.add(history.Fault{Kind: kind, Aim: aim, For: length})
	}
	failing, hanging, away := evidence.CronHosts[0], evidence.CronHosts[1], evidence.CronHosts[2]

	// The outage contains the ticks 4 to 6, and at least one more.
	outage, outageFor := p.between(tick(2)+30*sec, tick(3)+40*sec), p.between(4*minute+10*sec, 4*minute+40*sec)
	add(outage, outageFor, "redis-stop", "redis")
	add(tick([]int{1, 2, 9}[p.rand.IntN(3)])+p.between(-700*ms, 300*ms), 0, "failover", "redis")

	// One host's entry fails before, during and after the outage. Another host's entry fails once, while Redis is
	// away, so that only the agent's local journal knows of that failure.
	add(0, outage+outageFor+p.between(minute, 2*minute), "cron-entry-fails", failing)
	add(tick(4+p.rand.IntN(3))-5*sec, 40*sec, "cron-entry-fails", hanging)
	add(0, p.between(3*minute, 7*minute), "cron-entry-hangs", hanging)

	// Both faults come while the entry that takes 20 s runs. During the outage a run starts 5 to 15 s after its tick.
	add(tick(1+p.rand.IntN(7))+p.between(16*sec, 18*sec), p.between(0, 5*sec), "cron-agent-kill", failing)
	add(tick(0)+p.between(5*sec, 15*sec), p.between(6*minute, 8*minute+20*sec), "cron-host-off", away)

	// A log is blocked, a crontab is empty, and a host is renamed. The crontab is empty before the outage, so that
	// the notification about the outage cannot explain its missing runs.
	add(0, 0, "cron-log-blocked", hanging)
	add(tick(0)+25*sec, p.between(100*sec, 2*minute), "cron-file-blank", failing)
	add(tick(8)+p.between(25*sec, 50*sec), p.between(70*sec, 90*sec), "cron-host-renamed", hanging)

	p.end, p.cursor = 0, tick(12)+30*sec-lastStart
}
