// Package report presents the verdict on a chaos run: as report.json for programs, as report.html for people, and
// as a table for the terminal. It decides nothing, because the verdict comes from package check. It adds context
// from the run's history: a timeline, the faults, and how busy the machine was.
//
// # report.json
//
// The file is one object, whose keys come in this order. Within one schema number, keys may be added, but no key
// changes its meaning. Lists are never null.
//
//	verdict     PASS, FAIL or UNKNOWN
//	why         one sentence for each reason why it is not PASS; missing if it is
//	invariants  each rule: name, sentence, verdict, checked, count of violations, details
//	coverage    the events that had to happen: name, have, need
//	measures    figures by name; a figure that could not be measured is missing
//	bars        upper limits for figures: measure, most, have, verdict
//	kills       what followed each kill of a node that held jobs, µs after the kill
//	duplicates  second runs of an attempt: job, runs, cause, fault
//	recovery    histogram of the recovery times after kills, ms
//	lateness    histogram of how late delayed jobs started, ms
//	lost        accepted jobs that are missing
//	took        µs that the judge needed
//	schema      the version of this format, see Schema
//	run         the plan, as in run.json: seed, command, settings, planned faults
//	faults      the faults as they really happened, in the order of time, see Fault
//	machine     how busy the machine was, see Machine
//
// The keys up to "took" are the fields of check.Verdict, and Document adds the others.
//
// # report.html
//
// The page is one file that loads nothing, see package page. Its size is bounded: a long list is cut, with a
// sentence that says so, and report.json is not cut in this way.
//
// The texts and the layout of the page and of the table may change. Programs must read report.json.
package report

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
)

// Names of the files.
const (
	JSONFile = "report.json"
	HTMLFile = "report.html"
)

// Write writes report.json and report.html into dir, which must exist. It replaces each
// file atomically, and changes neither h nor v. It writes report.json even if the page
// fails.
func Write(dir string, h *history.History, v *check.Verdict) error {
	d := NewDocument(h, v)
	page, err := render(h, d)
	if err == nil {
		err = atomicfile.Write(filepath.Join(dir, HTMLFile), page, 0o644)
	}
	return errors.Join(history.Save(filepath.Join(dir, JSONFile), d), err)
}

// Schema is the version of the format of report.json, see the package comment.
const Schema = 1

// Document is the content of report.json.
type Document struct {
	*check.Verdict
	Schema  int         `json:"schema"`
	Run     history.Run `json:"run"`
	Faults  []Fault     `json:"faults"`
	Machine Machine     `json:"machine"`

	begin int64 // T from which the times of the report count
}

// NewDocument returns the contents of report.json. It changes neither h nor v.
func NewDocument(h *history.History, v *check.Verdict) *Document {
	from := begin(h)
	d := &Document{Verdict: whole(v), Schema: Schema, Run: h.Run, Faults: faults(h.FaultEvents, from), Machine: machine(h.Samples), begin: from}
	d.Run.Plan = list(d.Run.Plan)
	d.Run.Settings.Queues = list(d.Run.Settings.Queues)
	if d.Run.Needs == nil {
		d.Run.Needs = map[string]int{}
	}
	return d
}

// begin returns when a run began. If no job was enqueued, it returns the time of the first
// recorded event.
func begin(h *history.History) int64 {
	switch {
	case h.Run.Begin > 0:
		return h.Run.Begin
	case len(h.Samples) > 0 && len(h.FaultEvents) > 0:
		return min(h.Samples[0].T, h.FaultEvents[0].T)
	case len(h.Samples) > 0:
		return h.Samples[0].T
	case len(h.FaultEvents) > 0:
		return h.FaultEvents[0].T
	}
	return 0
}

// whole returns a copy of v in which no list is null.
func whole(v *check.Verdict) *check.Verdict {
	w := *v
	w.Invariants, w.Coverage, w.Bars = list(v.Invariants), list(v.Coverage), list(v.Bars)
	w.Kills, w.Recovery, w.Lateness, w.Lost = list(v.Kills), list(v.Recovery), list(v.Lateness), list(v.Lost)
	w.Duplicates = slices.Clone(list(v.Duplicates))
	for i := range w.Duplicates {
		w.Duplicates[i].Runs = list(w.Duplicates[i].Runs)
	}
	if w.Measures == nil {
		w.Measures = map[string]float64{}
	}
	return &w
}

func list[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// Machine shows how busy the computer was that ran the test, because an overloaded computer makes everything late.
// Times are µs.
type Machine struct {
	Samples  int   `json:"samples"`
	Silent   int   `json:"silent"`    // samples that Redis did not answer
	TimerP50 int64 `json:"timer_p50"` // how late a plain timer of the test fired
	TimerP99 int64 `json:"timer_p99"`
	TimerMax int64 `json:"timer_max"`
	Memory   int64 `json:"memory"` // the most that Redis used, bytes
}

func machine(samples []history.Sample) Machine {
	m := Machine{Samples: len(samples)}
	var late []int64
	for _, s := range samples {
		if s.Error != "" {
			m.Silent++
		}
		m.Memory = max(m.Memory, s.Memory)
		late = append(late, s.Timer)
	}
	m.TimerP50, m.TimerP99, m.TimerMax = quantile(late, 50), quantile(late, 99), quantile(late, 100)
	return m
}

// quantile returns a percentile by the nearest-rank method, or 0 if there are no values.
func quantile(values []int64, percent int) int64 {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	rank := (len(sorted)*percent + 99) / 100 // rounded up
	return sorted[max(rank, 1)-1]
}

// Fault is the outcome of one planned fault. Times are µs after the run began.
type Fault struct {
	N       int      `json:"n"`
	Kind    string   `json:"kind"`
	Aim     string   `json:"aim"`
	Targets []string `json:"targets"` // nodes, "redis", pairs "a|b"
	Begin   int64    `json:"begin"`
	End     int64    `json:"end"`     // the end of its repair; Begin if none was recorded
	Held    int      `json:"held"`    // jobs that the targets held when they were hit
	Sweeper bool     `json:"sweeper"` // a target held the sweeper lock
	Skipped bool     `json:"skipped"` // it was left out, or one of its steps failed; Note says why
	Sick    string   `json:"sick"`    // "before" or "after" if that health check failed (the first one wins), or ""
	Note    string   `json:"note"`

	begun bool
}

// faults merges the events of each fault, and sorts the faults by their start. Times are
// relative to from. Health events that belong to no fault (N 0) are left to the judge.
func faults(events []history.FaultEvent, from int64) []Fault {
	all := []Fault{}
	for _, s := range events {
		if s.N == 0 {
			continue
		}
		at := max(0, s.T-from)
		i := slices.IndexFunc(all, func(f Fault) bool { return f.N == s.N })
		if i < 0 {
			i = len(all)
			all = append(all, Fault{N: s.N, Targets: []string{}, Begin: at, End: at})
		}
		all[i].add(s, at)
	}
	slices.SortStableFunc(all, func(a, b Fault) int { return cmp.Compare(a.Begin, b.Begin) })
	return all
}

func (f *Fault) add(s history.FaultEvent, at int64) {
	f.Kind = cmp.Or(f.Kind, s.Kind)
	f.Aim = cmp.Or(f.Aim, s.Aim)
	if s.Note != "" && s.Phase != history.Health {
		f.Note = s.Note
	}
	switch s.Phase {
	case history.Begin:
		f.Begin, f.End, f.begun = at, at, true
	case history.Hit:
		f.Held += len(s.Held)
		f.Sweeper = f.Sweeper || s.Sweeper
		if s.Target != "" && !slices.Contains(f.Targets, s.Target) {
			f.Targets = append(f.Targets, s.Target)
		}
	case history.End:
		f.End = at
	case history.Skip:
		f.Skipped = true
	case history.Health:
		if !s.OK && (!f.begun || f.Sick == "") {
			f.Note = cmp.Or(f.Note, s.Note)
			f.Sick = "before"
			if f.begun {
				f.Sick = "after"
			}
		}
	}
}

// processKinds are the kinds of faults that break processes.
var processKinds = []string{"kill", "term", "term-kill", "stop", "storm", "crash-loop", "rolling", "last-words"}

// target returns the class that gives a kind of fault its colour in the style sheet: "redis", "process", or
// "network" for all other kinds.
func target(kind string) string {
	switch {
	case slices.Contains(history.RedisKinds, kind):
		return "redis"
	case slices.Contains(processKinds, kind):
		return "process"
	}
	return "network"
}
