package flowrules

// The shortest and the longest sleep, in ms.
const (
	minSleep = 2 * maxPause
	maxSleep = 12 * 3600 * 1000
)

// Sleep puts off the scans of a flow whose open jobs are all delayed. No step can end while one of its
// jobs is delayed, so it is enough to watch one job of each step.
type Sleep struct {
	Asleep  bool         `json:"asleep,omitempty"`  // otherwise the other fields are those of the scan so far
	Delayed int          `json:"delayed,omitempty"` // counts the open jobs that are delayed
	Until   int64        `json:"until,omitempty"`   // when the first of them is due
	Watched []WatchedJob `json:"watched,omitempty"`
}

// WatchedJob is a delayed job of a sleeping flow.
type WatchedJob struct {
	Step  int    `json:"step"`
	Queue string `json:"queue"`
	Name  string `json:"name"`
}

// Wake ends the sleep, and forgets what the scan has counted.
func (f *Flow) Wake(now int64) {
	if f.Sleep.Asleep {
		f.ScanSoon(now)
	}
	f.Sleep = Sleep{}
}

// SawDelayed counts a job that the scan has found delayed. It returns false if the job is due too soon.
func (f *Flow) SawDelayed(j *Job, due, now int64) bool {
	if due < now+minSleep {
		return false
	}
	s, step := &f.Sleep, j.Number.Step()
	if s.Delayed++; s.Delayed == 1 || due < s.Until {
		s.Until = due
	}
	if len(s.Watched) == 0 || s.Watched[len(s.Watched)-1].Step != step {
		s.Watched = append(s.Watched, WatchedJob{step, f.Plan.Steps[step].Queue, j.Name()})
	}
	return true
}

// TrySleep follows the end of a scan. The flow sleeps if that scan has counted all open jobs, and
// nothing else asks for the next one.
func (f *Flow) TrySleep(now int64) {
	if f.Sleep.Delayed == 0 || f.Sleep.Delayed != f.Taken() || f.Scan.Required || f.Scan.At <= now || f.Stop.Groups {
		f.Sleep = Sleep{}
		return
	}
	f.Sleep.Asleep, f.Scan.At, f.Scan.Pause = true, min(f.Sleep.Until, now+maxSleep), firstPause
}
