package scenario

import "fmt"

const (
	// The delays of ordinary virtual machines in one region.
	roundTrip, syncTime = ms, 2 * ms

	// Handlers of the usual length would keep nodes from taking jobs ahead.
	usualLongest, shortLongest = 150 * ms, 30 * ms

	mostBursts    = 16
	burstLead     = 400 * ms // before its fault
	jobsPerWorker = 60       // of a burst; they keep all workers busy for half a second or more
)

// checkDelays says why a scenario cannot run with delays.
func (s Scenario) checkDelays(o Options) error {
	if o.Delays && (o.Foreign || s.Server.Cluster || s.Server.Sentinel && !s.Server.Machines) {
		return fmt.Errorf("scenario %s cannot have delays here: they need one Redis of the run's own, or three machines", s.Name)
	}
	return nil
}

// addDelays sets the delays, and plans bursts of short jobs, so that faults hit nodes that have
// taken jobs ahead.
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
