package deadstore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
)

// An operator who finds 50,000 dead jobs cannot read them all, and usually they have died of a few causes. For
// example, the errors "no user 17" and "no user 42" of one kind are the same cause, because they differ only in a
// number. A Tally sorts dead jobs into such causes, and keeps for each cause what a summary shows: the number of
// jobs, an example, and when the first and the last job died.

const maxExample = 200 // the most characters in Cause.Example

// Cause describes the dead jobs that have the same kind and, apart from details such as numbers, the same last error.
// Its fields are stored in Redis under their names.
type Cause struct {
	Code, Kind, Text string
	Example          string // the error of the first job, with its numbers
	Jobs             int64
	First, Last      int64 // when the first and the last job died, in ms

	Newest   string // the id of the job that died last
	Schedule string `json:",omitempty"` // the schedule that has started Newest, if any
	Tick     int64  `json:",omitempty"` // the tick of that run, in ms

	HasSaved   bool `json:",omitempty"` // one of the jobs has saved a value
	HasStalled bool `json:",omitempty"` // the last attempt of one of the jobs has an unknown outcome
	HasFlowJob bool `json:",omitempty"`

	Crashes []Crash  `json:",omitempty"` // oldest first
	Recent  []Second `json:",omitempty"` // the jobs that had died less than an hour before they were counted
}

// Crash is a dead job that has probably crashed nodes or workers.
type Crash struct {
	Job      string
	Failures []jobdata.Failure // only the stalled attempts, newest first
}

// Second counts the jobs that have died within one second.
type Second struct {
	Last int64 // when the last of them died, in ms
	Jobs int64
}

// Job is what a Tally needs to know of a dead job. The fields after Failures are optional.
type Job struct {
	ID, Kind string
	DiedAt   int64             // in ms
	Failures []jobdata.Failure // newest first

	schedule           string
	tick               int64
	hasSaved, isRecent bool
	// caches errorcause.Text by error; jobs share it, because that function is slow
	texts map[string]string
}

// Tally counts dead jobs by the code of their cause.
type Tally map[string]*Cause

// Add counts a job. Jobs must be added in the order in which they died.
func (t Tally) Add(j Job) {
	var last jobdata.Failure
	if len(j.Failures) > 0 {
		last = j.Failures[0]
	}
	text, isKnown := j.texts[last.Error]
	if !isKnown {
		text = errorcause.Text(last.Error)
	}
	if j.texts != nil {
		j.texts[last.Error] = text
	}
	one := Cause{
		Code: jobdata.CauseCode(j.Kind, text), Jobs: 1, First: j.DiedAt, Last: j.DiedAt,
		Newest: j.ID, Schedule: j.schedule, Tick: j.tick,
		HasSaved: j.hasSaved, HasStalled: last.Reason == jobdata.ReasonStalled, HasFlowJob: strings.HasPrefix(j.ID, jobdata.FlowJobPrefix),
	}
	if t[one.Code] == nil {
		one.Kind, one.Text, one.Example = strings.Clone(j.Kind), text, exampleOf(last.Error)
	}
	if Crashed(j.Failures, func(jobdata.Failure) bool { return false }) != "" {
		isOrdinary := func(f jobdata.Failure) bool { return f.Reason != jobdata.ReasonStalled }
		one.Crashes = []Crash{{j.ID, slices.DeleteFunc(slices.Clone(j.Failures), isOrdinary)}}
	}
	if j.isRecent {
		one.Recent = []Second{{j.DiedAt, 1}}
	}
	t.merge(&one)
}

// merge adds the jobs of later to the tally. They must have died after the jobs that the tally already counts. The
// tally shares no slice with later afterwards.
func (t Tally) merge(later *Cause) {
	c := t[later.Code]
	if c == nil {
		c = &Cause{Code: later.Code, Kind: later.Kind, Text: later.Text, Example: later.Example, First: later.First}
		t[c.Code] = c
	}
	c.Jobs += later.Jobs
	c.Last, c.Newest, c.Schedule, c.Tick = later.Last, later.Newest, later.Schedule, later.Tick
	c.HasSaved = c.HasSaved || later.HasSaved
	c.HasStalled = c.HasStalled || later.HasStalled
	c.HasFlowJob = c.HasFlowJob || later.HasFlowJob
	c.Crashes = append(c.Crashes, later.Crashes...)
	for _, s := range later.Recent {
		if n := len(c.Recent); n > 0 && c.Recent[n-1].Last/1000 == s.Last/1000 {
			c.Recent[n-1] = Second{s.Last, c.Recent[n-1].Jobs + s.Jobs}
		} else {
			c.Recent = append(c.Recent, s)
		}
	}
}

// LargestFirst returns the causes in the order in which summaries list them.
func (t Tally) LargestFirst() []*Cause {
	return slices.SortedFunc(maps.Values(t), func(a, b *Cause) int {
		return cmp.Or(cmp.Compare(b.Jobs, a.Jobs), cmp.Compare(b.Last, a.Last), cmp.Compare(a.Code, b.Code))
	})
}

// exampleOf returns the start of an error, in one line.
func exampleOf(text string) string {
	line := fmt.Sprintf("%.*s", maxExample, errorcause.Line(text))
	return strings.Join(strings.Fields(strings.ToValidUTF8(line, "")), " ")
}

// Crashed says what a dead job has probably crashed, such as "vm8 and vm10" or "its pull workers". It returns ""
// unless the job's last attempt ended in a crash, and at least two crashes count against the job. failures are the
// job's last failures, the newest first. isExcused reports whether a crash was not the job's fault.
//
// Crashed recognizes the error texts that lua/reclaim.lua writes, and those that nodes write for a silent pull
// worker.
func Crashed(failures []jobdata.Failure, isExcused func(jobdata.Failure) bool) string {
	var nodes []string
	for _, f := range slices.Backward(failures) {
		if f.Reason == jobdata.ReasonStalled && !isExcused(f) {
			nodes = append(nodes, f.Node)
		}
	}
	switch {
	case len(nodes) < 2 || failures[0].Reason != jobdata.ReasonStalled:
		return ""
	case strings.HasPrefix(failures[0].Error, "worker "): // Failure.Node is only the node that the worker polled
		return "its pull workers"
	case !strings.Contains(failures[0].Error, "the only suspect"): // on busy nodes a poison job is "not the only suspect"
		return ""
	}
	var names []string
	for _, name := range nodes {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return names[0]
}
