package flowrules

import "slices"

// This file spares the scans of a flow that only waits for its jobs. In a scan, the sweeper compares all unfinished
// jobs of the flow with their queues.
//
// Suppose that the only running step of a flow has 1,000 jobs, and all of them are in their queue. The queue
// announces the end of each job, so a scan each minute would find nothing new. The flow therefore sleeps: its next
// scan comes after 12 hours. Only the last of the 1,000 jobs is watched meanwhile, in case an announcement is lost.

// The shortest and the longest sleep, in ms. Delayed jobs that are due sooner than minSleep do not count as delayed.
const (
	minSleep = 2 * maxPause
	maxSleep = 12 * 3600 * 1000
)

// Sleep postpones the scans of a flow.
//
// The announcement of an end can be lost, and so can a job. So the sweeper checks every minute that the jobs in
// Watched are still unfinished in their queues. One job of each step is enough, because a step cannot end before
// that job has ended. It is the step's last job, because a Redis that loses writes loses the latest ones.
//
// Some steps need scans while their jobs wait for a worker, for example a step with several unfinished jobs in an
// ordered group (sleepsUntil has all cases). A flow with such a step sleeps only if all its unfinished jobs are
// delayed, and the sweeper then checks that the watched jobs are still delayed.
type Sleep struct {
	Asleep  bool         `json:"asleep,omitempty"`
	Delayed int          `json:"delayed,omitempty"` // how many jobs the current or the last scan has found delayed
	Until   int64        `json:"until,omitempty"`   // when the first of these jobs is due
	Watched []WatchedJob `json:"watched,omitempty"` // at most one for each step
}

// WatchedJob is an unfinished job that is in its queue, or that a pass is about to enqueue.
type WatchedJob struct {
	Step  int    `json:"step"`
	Queue string `json:"queue"`
	Name  string `json:"name"`
}

// Watch makes a job the watched job of its step. Call it for the jobs of a step in their order.
func (f *Flow) Watch(j *Job) {
	step := j.Number.Step()
	f.Sleep.Watched = slices.DeleteFunc(f.Sleep.Watched, func(w WatchedJob) bool { return w.Step == step })
	f.Sleep.Watched = append(f.Sleep.Watched, WatchedJob{step, f.Plan.Steps[step].Queue, j.Name()})
}

// Unwatch stops watching the jobs whose end or other change a pass records.
func (f *Flow) Unwatch(writes []Write) {
	f.Sleep.Watched = slices.DeleteFunc(f.Sleep.Watched, func(watched WatchedJob) bool {
		return slices.ContainsFunc(writes, func(w Write) bool { return w.Number.Step() == watched.Step && w.Name() == watched.Name })
	})
}

// Wake ends the sleep of a flow and plans a scan. It also discards the count of delayed jobs, so that a scan that
// is under way cannot put the flow to sleep because of that count.
func (f *Flow) Wake(now int64) {
	if f.Sleep.Asleep {
		f.ScanSoon(now)
	}
	f.Sleep = Sleep{Watched: f.Sleep.Watched}
}

// SawDelayed counts a job that the scan has found delayed until due. It returns false, and counts nothing, if
// the job is due too soon for a sleep.
func (f *Flow) SawDelayed(due, now int64) bool {
	if due < now+minSleep {
		return false
	}
	f.Sleep.Delayed++
	if f.Sleep.Delayed == 1 || due < f.Sleep.Until {
		f.Sleep.Until = due
	}
	return true
}

// TrySleep puts the flow to sleep if its watched jobs are enough to notice a lost announcement, and reports
// whether it has done so.
func (f *Flow) TrySleep(now int64) bool {
	if f.ScansSoon() || f.needsScans(now) || len(f.MayHaveOrphans()) > 0 {
		return false
	}
	until := now + maxSleep
	for step := range f.Status.Steps {
		until = min(until, f.sleepsUntil(step, until))
	}
	if until <= now {
		return false
	}
	f.Sleep = Sleep{Asleep: true, Watched: f.Sleep.Watched}
	f.Scan.At, f.Scan.Pause = until, pauseAfterEarlyScans
	return true
}

// sleepsUntil returns until when a step needs no scan: latest if it needs none, and 0 if it needs scans now.
func (f *Flow) sleepsUntil(step int, latest int64) int64 {
	s, p := &f.Plan.Steps[step], f.Status.Steps[step]
	unfinished := p.Jobs - p.Completed - p.Failed
	if p.StartedAt == 0 || unfinished == 0 {
		return latest
	}
	isWatched := slices.ContainsFunc(f.Sleep.Watched, func(w WatchedJob) bool { return w.Step == step })
	// The end of another job than the watched one can require action. A dead job blocks the jobs behind it in an
	// ordered group, and the jobs that a job has added to its own step must be enqueued.
	otherEndsMatter := unfinished > 1 && (s.IsOrdered() || slices.Contains(s.AddsTo, step))
	switch {
	case !isWatched, otherEndsMatter, p.Sent < p.Jobs:
		return 0
	case !s.Expires():
		return latest
	case s.IsDueAt():
		return 0
	}
	// A job that no worker claims is ended by a scan when it expires, and no job expires before this time.
	return p.StartedAt + s.Terms.ExpiresMS()
}

// TrySleepUntilDue is called at the end of a scan. It puts the flow to sleep until its first job is due, if the
// scan has found all unfinished jobs delayed. Otherwise it resets the count for the next scan.
func (f *Flow) TrySleepUntilDue(now int64) {
	allDelayed := f.Sleep.Delayed != 0 && f.Sleep.Delayed == f.Taken()
	if !allDelayed || f.needsScans(now) {
		f.Sleep = Sleep{Watched: f.Sleep.Watched}
		return
	}
	f.Sleep.Asleep = true
	f.Scan.At, f.Scan.Pause = min(f.Sleep.Until, now+maxSleep), pauseAfterEarlyScans
}

// needsScans reports whether something other than its unfinished jobs keeps a flow from sleeping.
func (f *Flow) needsScans(now int64) bool {
	isScanning := f.Scan.Required || f.Scan.Next != 0 || f.Scan.At <= now
	preparesRetry := f.NextRerun() >= 0 || f.IsWithdrawing()
	return f.State != Running || f.Cancelling || isScanning || preparesRetry || f.Stop.Groups
}
