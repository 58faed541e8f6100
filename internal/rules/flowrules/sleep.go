package flowrules

// This file spares the scans of a flow that only waits for delayed jobs.
//
// Suppose that the only running step of a flow has 1,000 jobs that are due in 3 days. A scan each minute would
// find nothing new. So the flow sleeps: its next scan comes when the first job is due, or after 12 hours at the
// latest. The end of a job or a request of a user wakes the flow earlier.

// The shortest and the longest sleep, in ms. A flow does not sleep if one of its jobs is due sooner than
// minSleep.
const (
	minSleep = 2 * maxPause
	maxSleep = 12 * 3600 * 1000
)

// Sleep postpones the scans of a flow whose unfinished jobs are all delayed.
//
// A delayed job can end early, for example by a cancel, and the announcement of that end can be lost. So the
// sweeper checks from time to time that the jobs in Watched are still delayed. One job of each step is enough,
// because a step cannot end while one of its jobs is delayed.
type Sleep struct {
	Asleep  bool         `json:"asleep,omitempty"`  // if false, the other fields describe the current scan so far
	Delayed int          `json:"delayed,omitempty"` // how many unfinished jobs are delayed
	Until   int64        `json:"until,omitempty"`   // when the first of these jobs is due
	Watched []WatchedJob `json:"watched,omitempty"`
}

// WatchedJob is a delayed job of a sleeping flow.
type WatchedJob struct {
	Step  int    `json:"step"`
	Queue string `json:"queue"`
	Name  string `json:"name"`
}

// Wake ends the sleep of a flow and plans a scan. In a flow that is awake, Wake only discards the delayed jobs
// that the current scan has counted, so that this scan cannot put the flow to sleep.
func (f *Flow) Wake(now int64) {
	if f.Sleep.Asleep {
		f.ScanSoon(now)
	}
	f.Sleep = Sleep{}
}

// SawDelayed counts a job that the scan has found delayed until due, and watches the first such job of each
// step. It returns false, and counts nothing, if the job is due too soon for a sleep.
func (f *Flow) SawDelayed(j *Job, due, now int64) bool {
	if due < now+minSleep {
		return false
	}
	s, step := &f.Sleep, j.Number.Step()
	s.Delayed++
	if s.Delayed == 1 || due < s.Until {
		s.Until = due
	}
	if len(s.Watched) == 0 || s.Watched[len(s.Watched)-1].Step != step {
		s.Watched = append(s.Watched, WatchedJob{step, f.Plan.Steps[step].Queue, j.Name()})
	}
	return true
}

// TrySleep is called at the end of a scan. It puts the flow to sleep if the scan has found all unfinished jobs
// delayed, and nothing else needs further scans. Otherwise it resets the count for the next scan.
func (f *Flow) TrySleep(now int64) {
	allDelayed := f.Sleep.Delayed != 0 && f.Sleep.Delayed == f.Taken()
	needsScans := f.Scan.Required || f.Scan.At <= now || f.Stop.Groups
	if !allDelayed || needsScans {
		f.Sleep = Sleep{}
		return
	}
	f.Sleep.Asleep = true
	f.Scan.At, f.Scan.Pause = min(f.Sleep.Until, now+maxSleep), firstPause
}
