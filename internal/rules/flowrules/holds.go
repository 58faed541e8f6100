package flowrules

import (
	"slices"
	"strings"
)

// This file has the rules for the jobs of a flow that wait behind one of its dead strict jobs, and
// for skipped jobs.

// The error of a held or skipped job begins with a mark. No other error begins with a space.
// flowmark.lua sets the second one.
const (
	heldMark = " held "
	skipMark = " skipped "
)

// WasHeld reports that the job has counted as failed, in any round, since it waited behind a dead job.
func (j *Job) WasHeld() bool { return strings.HasPrefix(j.Error, heldMark) }

// Skipped reports that a user has given the job up. It is Completed once the sweeper has acted on that.
func (j *Job) Skipped() bool { return strings.HasPrefix(j.Error, skipMark) }

// Why returns the error for users.
func (j *Job) Why() string { return strings.TrimSpace(strings.TrimPrefix(j.Error, skipMark)) }

// option returns the value of an option in the header of the step's jobs.
func (s *Step) option(letter string) string {
	_, options, _ := strings.Cut(s.Terms, "\n")
	_, rest, _ := strings.Cut(options, " "+letter)
	value, _, _ := strings.Cut(rest, " ")
	return value
}

// Group returns that of the step's jobs, or "".
func (s *Step) Group() string { return s.option("g") }

// IsOrdered reports whether its jobs run one after the other.
func (s *Step) IsOrdered() bool { return s.option("q") != "" }

// Expires reports whether its jobs can expire.
func (s *Step) Expires() bool { return s.option("x") != "" }

// IsDueAt reports whether its jobs have a fixed due time.
func (s *Step) IsDueAt() bool {
	fields := strings.SplitN(s.Terms, " ", 4)
	return len(fields) == 4 && fields[2] != ""
}

// Passes reports whether its jobs go before a dead job of another step.
func (s *Step) Passes() bool { return s.When != Completed }

// OpenInGroup returns the steps that have open or held jobs in the group of a step. holds says that
// one of them must not outlast a removed head.
func (f *Flow) OpenInGroup(step int) (open []int, holds bool) {
	of := &f.Plan.Steps[step]
	for i, p := range f.Status.Steps {
		s := &f.Plan.Steps[i]
		if p.StartedAt != 0 && p.Completed+p.Failed-p.Held < p.Jobs && s.Queue == of.Queue && s.Group() == of.Group() {
			open, holds = append(open, i), holds || f.Cancelling || !s.Passes()
		}
	}
	return open, holds
}

// MayHaveOrphans returns the ordered steps with inputs that have not started, and for which a job from a
// lost start could wait for ever: the step is skipped, or the flow has open jobs in a group.
func (f *Flow) MayHaveOrphans() (steps []int) {
	states, waitsInGroup := f.States(), false
	for i, state := range states {
		waitsInGroup = waitsInGroup || state == Running && f.Plan.Steps[i].Group() != ""
	}
	for i, state := range states {
		if s := &f.Plan.Steps[i]; len(s.Inputs) > 0 && s.IsOrdered() && (state == Skipped || state == Blocked && waitsInGroup) {
			steps = append(steps, i)
		}
	}
	return steps
}

// MayPass reports whether it is the turn of a job to go before a dead head. After a request of a user
// the scan comes first: it may revive or remove that head.
func (f *Flow) MayPass(n Number) bool {
	p := f.Status.Steps[n.Step()]
	return f.Stop.Groups && f.Plan.Steps[n.Step()].Passes() && !f.Cancelling && !f.Scan.Required && n.Index() <= p.Completed+p.Failed
}

// hold turns what a queue says of a job into what the flow counts. held says that it counts as held so far.
func (f *Flow) hold(found Found, held bool) Found {
	switch {
	case found.State == "" && held:
		return Found{State: Failed, Error: "the job was removed"}
	case f.Cancelling:
	case f.Scan.Required && !held: // this scan may still revive the head, or enqueue it
		found.Behind, found.HeadRemoved = "", false
	case found.Behind != "":
		return Found{State: Failed, Error: heldMark + "behind the dead job " + found.Behind, Behind: found.Behind}
	}
	return found
}

// Stop is what a flow knows of the strict groups that its dead jobs stop.
type Stop struct {
	Groups bool `json:"groups,omitempty"` // there is such a group, so the flow outlasts its retention
	Seen   bool `json:"seen,omitempty"`   // one was seen since the end of the last scan
	Rescan bool `json:"rescan,omitempty"` // a scan must begin as soon as the current one has ended
}

// SawStop notes that a look has found a stopped group. changed says that jobs may have to be held,
// cancelled or let past now.
func (f *Flow) SawStop(changed bool) {
	f.Stop = Stop{Groups: true, Seen: true, Rescan: f.Stop.Rescan || changed || !f.Stop.Groups}
}

// PlanRescan follows each pass. ended says that the pass has ended a scan, and missed that the scan
// could not ask a queue.
func (f *Flow) PlanRescan(now int64, ended, missed bool) {
	if ended && !missed {
		f.Stop.Groups, f.Stop.Seen = f.Stop.Seen, false
	}
	if !f.Stop.Rescan {
		return
	}
	if f.Cancelling { // the flow must not end before it has freed its groups
		f.Scan.Required = true
	}
	if f.Scan.Next == 0 && !missed {
		f.Stop.Rescan, f.Scan.At = false, min(f.Scan.At, now)
	}
}

// InOrder returns the jobs that may be enqueued now. A job of an ordered step must not come before
// one that is missing. pages are the runs of open jobs that the pass has looked at, and stored says
// whether a job outside of them has reached its queue.
func (f *Flow) InOrder(jobs []Job, pages [][]Number, stored func(Number) bool) []Job {
	kept := slices.DeleteFunc(slices.Clone(jobs), func(j Job) bool { return f.Plan.Steps[j.Number.Step()].IsOrdered() })
	if len(kept) == len(jobs) {
		return jobs
	}
	wanted, sent := map[Number]Job{}, map[Number]bool{}
	for _, j := range jobs {
		wanted[j.Number] = j
	}
	for _, page := range pages {
		follows := map[int]bool{} // by step: no job before this page is missing
		for _, n := range page {
			j, ok := wanted[n]
			if !ok || !f.Plan.Steps[n.Step()].IsOrdered() {
				continue
			}
			if _, known := follows[n.Step()]; !known {
				follows[n.Step()] = n.Index() == 0 || sent[n-1] || stored(n-1)
			}
			if sent[n] = follows[n.Step()]; sent[n] {
				kept = append(kept, j)
			}
		}
	}
	return kept
}
