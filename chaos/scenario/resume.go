package scenario

import (
	"maps"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// resumeScenarios test jobs that save their progress or wait for a signal. After a crash, such a job must continue
// from its last save, and an old attempt must not overwrite what the new one saves. A signal must arrive even if it
// races with the start of the wait. The jobs themselves are in chaos/load/resume.go.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run.
//   - lasts(kind, target, shortest, longest) is a fault with a random length. A "holder" is a node that holds jobs.
//   - The two times in repeat() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job.
//   - "needs" says how often events must happen for the run to count: "half" means once for every second planned
//     fault.
var resumeScenarios = []Scenario{
	{
		Name: "resume", Says: "jobs save after each item and wait for signals, while nodes are killed, frozen and drained, and calls lose their reply or arrive twice: no item is skipped, and no signal is lost",
		Settings: cluster(5, 600, 20*sec, brief, resuming), Bars: limits(), plan: resumeFaults("holder", true), needs: resumeNeeds,
	},
	{
		Name: "pull-resume", Says: "the same with pull workers, which are killed, frozen and stopped too",
		Settings: cluster(3, 600, 20*sec, brief, pulled(5, 0), resuming), Bars: limits(), plan: resumeFaults("worker", true), needs: resumeNeeds,
	},
	{
		Name: "cluster-resume", Says: "jobs save and wait on a Redis Cluster, while nodes are killed, frozen and drained: no item is skipped, and no signal is lost",
		Settings: cluster(5, 600, 20*sec, brief, sharded, resuming), Server: Server{Cluster: true},
		Bars: limits(), plan: resumeFaults("holder", false), needs: resumeNeeds,
	},
	{
		Name: "cluster-pull-resume", Says: "the same with pull workers, which are killed, frozen and stopped too",
		Settings: cluster(3, 600, 20*sec, brief, sharded, pulled(5, 0), resuming), Server: Server{Cluster: true},
		Bars: limits(), plan: resumeFaults("worker", false), needs: resumeNeeds,
	},
	{
		Name: "long-jobs", Says: "20 jobs of 30 s save after each item, and a busy node is killed every 5 s: all complete, and a kill repeats at most one item of a job",
		Settings: cluster(3, 20, 45*sec, longJobs), Bars: limits(), plan: killEvery5s, needs: needs{"kills mid-job": 5, "resumed jobs": 20},
	},
	{
		Name: "pull-long-jobs", Says: "the same with pull workers, which lose their jobs with the node that leased them",
		Settings: cluster(3, 20, 45*sec, pulled(3, 0), longJobs), Bars: limits(), plan: killEvery5s, needs: needs{"kills mid-job": 5, "resumed jobs": 20},
	},
	{
		Name: "signals", Says: "10,000 signals race with the start of their waits, while nodes are killed: each job goes on once, with its signal",
		Settings: cluster(3, 10_000, 40*sec, workers(50), func(s *history.Settings) {
			s.Work = history.Work{Producers: 2, Shortest: 20 * ms, Longest: 60 * ms, Resume: history.ResumeWork{Signalled: 1000}}
		}),
		Bars: limits(),
		plan: func(p *planner) {
			killEvery5s(p)
			p.needs["ended waits"], p.needs["signals before the wait began"] = p.settings.Jobs, p.settings.Jobs/10
		},
		needs: needs{"kills mid-job": half, "signals that woke a job": 100},
	},
}

var killEvery5s = repeat(3900*ms, 4100*ms, lasts("kill", "holder", sec, sec))

// resuming mixes jobs of 2.5 s that save with jobs that wait.
func resuming(s *history.Settings) {
	s.Workers, s.Settle = 14, 20*sec // few workers, so that each fault meets jobs
	s.Work = history.Work{
		Producers: 2, Shortest: 80 * ms, Longest: 120 * ms, Dropping: 300,
		Resume: history.ResumeWork{Items: 25, Signalled: 450, TimingOut: 150, Stuck: 200},
	}
}

// longJobs starts all jobs after a second. Each has 300 items of 100 ms.
func longJobs(s *history.Settings) {
	s.Workers = 10
	s.Work = history.Work{
		Producers: 1, Shortest: 100 * ms, Longest: 100 * ms, Delayed: 1000, Later: sec, Together: true, Resume: history.ResumeWork{Items: 300},
	}
}

var resumeNeeds = needs{
	"saves": 1000, "resumed jobs": 10, "jobs moved at a save": 1, "refused saves": 1, "counts of crashes reset": 1, "counts of crashes kept": 1,
	"signals before the wait began": 20, "signals that woke a job": 20, "signals after the timeout": 3, "repeated waits": 3,
}

// resumeFaults kills, freezes and gracefully ends the processes that run the jobs. If the run has proxies, which it
// lacks on a Redis Cluster, calls also lose their reply or arrive twice.
func resumeFaults(aim string, proxies bool) func(*planner) {
	return func(p *planner) {
		kill := lasts("kill", aim, 500*ms, sec)
		repeat(1500*ms, 2*sec, inTurn(kill, lasts("term", aim, 0, 0), lasts("kill", "holder", 500*ms, sec), lasts("term", "holder", 0, 0)))(p)
		p.cursor = 0
		repeat(2*sec, 2500*ms, lasts("stop", aim, 6500*ms, 7*sec))(p)
		if !proxies {
			return
		}
		p.cursor = 0
		repeat(600*ms, 900*ms, onSavedCommand)(p)
		maps.Copy(p.needs, needs{"lost replies": 3, "late copies": 3})
	}
}

// onSavedCommand loses the reply to a save, a signal or a result. Or it repeats the call 350 ms later, when the job
// has saved some further items.
func onSavedCommand(_ *planner, i int) history.Fault {
	calls := []struct{ script, aim string }{{"save", "holder"}, {"signal", "producer"}, {"save", "holder"}, {"exchange", "holder"}, {"save", "holder"}}
	c := calls[i%len(calls)]
	f := history.Fault{Kind: "drop-reply", Aim: c.aim, Script: c.script, Nth: 1, Times: 2}
	if i%2 == 0 {
		f.Kind, f.Delay = "late-copy", 350*ms
	}
	return f
}
