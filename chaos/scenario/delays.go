package scenario

import "fmt"

// On one computer Redis answers almost at once, which hides what only happens with real latency. For example, a
// node prefetches short jobs ("takes jobs ahead") to bridge the round trip. The option --delays gives a scenario
// the delays of a network and a disk. It also adds bursts of short jobs just before the faults, so that the faults
// hit nodes that hold prefetched jobs.

const (
	// The delays of ordinary virtual machines in one region.
	roundTrip, syncTime = ms, 2 * ms

	// Handlers of the usual length are shortened, because nodes prefetch only short jobs.
	usualLongest, shortLongest = 150 * ms, 30 * ms

	mostBursts    = 16
	burstLead     = 400 * ms // how long before its fault a burst is enqueued
	jobsPerWorker = 60       // in a burst; they keep all workers busy for half a second or more
)

// checkDelays says why a scenario cannot run with delays.
func (s Scenario) checkDelays(o Options) error {
	if o.Delays && (o.Foreign || s.Server.Cluster || s.Server.Sentinel && !s.Server.Machines) {
		return fmt.Errorf("scenario %s cannot have delays here: they need one Redis of the run's own, or three machines", s.Name)
	}
	return nil
}

// addDelays sets the delays, and plans a burst before up to mostBursts of the faults.
func (p *planner) addDelays() {
	s := &p.settings
	s.RoundTrip, s.Sync = roundTrip, syncTime
	if s.PullWorkers > 0 && s.PullQueue == "" { // the nodes run no handlers
		return
	}
	if s.Work.Longest == usualLongest {
		s.Work.Longest = shortLongest
	}
	s.BurstJobs = s.Nodes * s.Workers * jobsPerWorker
	step := (len(p.faults) + mostBursts - 1) / mostBursts
	for i := 0; i < len(p.faults); i += step {
		s.Bursts = append(s.Bursts, max(p.faults[i].At-burstLead, 0))
		p.needs["jobs taken ahead"] += s.Workers
	}
}
