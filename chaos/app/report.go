package app

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/chaos/report"
	"github.com/kelpiehq/kelpie/chaos/report/page"
)

// The user reads the outcome of a chaos run in the terminal, in report.html or, in CI, in report.json. All three
// are made from one Report. Payloads, errors and output come from the user's application, so their control
// characters are escaped before they reach a terminal or a page.

// Report is the outcome of a run, and the content of report.json. In all its texts, characters
// that cannot be printed are escaped as in Go.
type Report struct {
	Verdict  string   `json:"verdict"` // PASS, FAIL or UNKNOWN
	Why      []string `json:"why"`     // empty for PASS
	Notes    []string `json:"notes"`
	Seed     uint64   `json:"seed"`
	Command  string   `json:"command"`
	Seconds  float64  `json:"seconds"`
	Kinds    []Kind   `json:"kinds"`
	Check    *Check   `json:"check"` // nil if it did not run
	Faults   []Fault  `json:"faults"`
	Dead     []Job    `json:"dead"`
	RanAgain []Job    `json:"ran_again"`

	Rollback *Report `json:"rollback,omitempty"` // with two releases: the run from the new release back to the old one
}

// RollbackDir is the folder of the rollback's run, within the folder of the upgrade's run.
const RollbackDir = "rollback"

// AddRollback adds the run of the rollback to the report of the upgrade, which gets the worse of the two verdicts, and
// writes the report again.
func (r *Report) AddRollback(dir string, back *Report) error {
	r.Rollback = back
	for _, why := range back.Why {
		r.Why = append(r.Why, "in the rollback: "+why)
	}
	if r.Verdict == check.Pass || back.Verdict == check.Fail {
		r.Verdict = back.Verdict
	}
	return r.write(dir)
}

// Kind counts the jobs of a kind.
type Kind struct {
	Kind     string `json:"kind"`
	Jobs     int    `json:"jobs"`
	Killed   int    `json:"killed"`
	Stopped  int    `json:"stopped"` // jobs that ran during a stop; most of them finished
	Frozen   int    `json:"frozen"`
	RanAgain int    `json:"ran_again"`
	Dead     int    `json:"dead"`

	Overlapped int `json:"overlapped"` // jobs of which two attempts started together
}

// Check is the result of the user's check.
type Check struct {
	Passed bool     `json:"passed"`
	Output []string `json:"output"` // its last lines
}

// Fault is a kill, a stop or a freeze.
type Fault struct {
	Fault  string  `json:"fault"`
	Copy   int     `json:"copy"`
	Second float64 `json:"second"` // since the start of the run
}

// Job is a job that ran again or died.
type Job struct {
	ID      string   `json:"id"`
	Queue   string   `json:"queue"`
	Kind    string   `json:"kind"`
	Runs    int      `json:"runs"`
	Causes  []string `json:"causes"`  // why it ran again each time: a fault, crash or error
	Payload string   `json:"payload"` // only the beginning
	Error   string   `json:"error,omitempty"`
}

// printable escapes what a terminal would act on, and what would hide or reorder text on a page.
func printable(text string) string {
	var b strings.Builder
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		if strconv.IsPrint(r) && (r != utf8.RuneError || size > 1) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.Quote(text[:size]), `"`))
		}
		text = text[size:]
	}
	return b.String()
}

// allPrintable applies printable to each text. It never returns nil, so that the JSON is an array and not null.
func allPrintable(texts []string) []string {
	all := []string{}
	for _, text := range texts {
		all = append(all, printable(text))
	}
	return all
}

// Text writes the table of kinds and the notes.
func (r *Report) Text(w io.Writer) {
	r.kindsTable().Text(w)
	if len(r.Kinds)+len(r.Notes) > 0 {
		fmt.Fprintln(w)
	}
	for _, note := range r.Notes {
		fmt.Fprintln(w, "Note:", note)
	}
	if r.Verdict == check.Pass {
		fmt.Fprintln(w, "PASS:", r.summary())
	}
	if r.Rollback != nil {
		fmt.Fprint(w, "\nThe rollback:\n\n")
		back := *r.Rollback
		back.Verdict = r.Verdict // one PASS must not hide a FAIL
		back.Text(w)
	}
}

func (r *Report) summary() string {
	jobs := 0
	for _, k := range r.Kinds {
		jobs += k.Jobs
	}
	checked := "the check did not run"
	if r.Check != nil {
		checked = map[bool]string{true: "the check passed", false: "the check failed"}[r.Check.Passed]
	}
	return fmt.Sprintf("%s of %s ran again, and %s", page.Count(len(r.RanAgain)), plural(jobs, "job"), checked)
}

func (r *Report) kindsTable() page.Table {
	t := page.Table{Head: []string{"KIND", "JOBS", "KILLED", "STOPPED", "FROZEN", "RAN AGAIN", "DEAD", "OVERLAPPED"}, Numbers: []int{1, 2, 3, 4, 5, 6, 7}}
	for _, k := range r.Kinds {
		row := []string{k.Kind}
		for _, n := range []int{k.Jobs, k.Killed, k.Stopped, k.Frozen, k.RanAgain, k.Dead, k.Overlapped} {
			row = append(row, page.Count(n))
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// JSON returns the content of report.json.
func (r *Report) JSON() []byte {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(r) // texts and finite numbers cannot fail
	return text.Bytes()
}

// write writes report.json and report.html.
func (r *Report) write(dir string) error {
	html, err := r.page().HTML()
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, report.JSONFile), r.JSON(), 0o644), os.WriteFile(filepath.Join(dir, report.HTMLFile), html, 0o644))
}

func (r *Report) page() *page.Page {
	p := &page.Page{
		Title: "Chaos run of your application", Verdict: r.Verdict, Summary: r.summary() + ".", Problems: r.Why,
		Footer: fmt.Sprintf("It took %.0f s. To repeat it: %s", r.Seconds, r.Command),
	}
	add := func(shown bool, s page.Section) {
		if shown {
			p.Sections = append(p.Sections, s)
		}
	}
	add(len(r.Kinds)+len(r.Notes) > 0, page.Section{Title: "Jobs", Tables: []page.Table{r.kindsTable()}, List: r.Notes})
	if r.Check != nil {
		add(len(r.Check.Output) > 0, page.Section{Title: "Output of the check", Output: strings.Join(r.Check.Output, "\n")})
	}
	add(len(r.Dead) > 0, page.Section{Title: "Dead jobs", Tables: r.jobTables(r.Dead, "ERROR", func(j Job) string { return j.Error })})
	add(len(r.RanAgain) > 0, page.Section{
		Title: "Jobs that ran again",
		Text: "After repeat a save or the result of the handler did not count, and the job ran again. " +
			"If the job was overlapped, its first two runs started together. After kill, stop or crash its work may have been half done. " +
			"After freeze the old attempt went on beside the new one. After error the handler had failed.",
		Tables: r.jobTables(r.RanAgain, "CAUSE", func(j Job) string { return strings.Join(j.Causes, ", ") }),
	})
	faults := page.Table{Head: []string{"SECOND", "FAULT", "COPY"}}
	for _, f := range r.Faults {
		faults.Rows = append(faults.Rows, []string{page.Decimal(f.Second, 1), f.Fault, strconv.Itoa(f.Copy)})
	}
	add(len(r.Faults) > 0, page.Section{Title: "Faults", Text: "The folder logs has the output of each copy.", Tables: []page.Table{faults}})
	return p
}

// mostRows is how many jobs of a kind the page lists.
const mostRows = 1000

// jobTables returns a table for each kind. Jobs that were only repeated come last.
func (r *Report) jobTables(jobs []Job, column string, cell func(Job) string) (tables []page.Table) {
	rank := func(j Job) int {
		if slices.Equal(j.Causes, []string{Repeat}) {
			return 1
		}
		return 0
	}
	jobs = slices.SortedStableFunc(slices.Values(jobs), func(a, b Job) int { return cmp.Compare(rank(a), rank(b)) })
	for _, k := range r.Kinds {
		t := page.Table{Caption: k.Kind, Head: []string{"PAYLOAD", column, "RUNS", "JOB"}, Numbers: []int{2}}
		for _, j := range jobs {
			if j.Kind == k.Kind {
				t.Rows = append(t.Rows, []string{j.Payload, cell(j), strconv.Itoa(j.Runs), j.ID})
			}
		}
		if len(t.Rows) > mostRows {
			t.Caption += fmt.Sprintf(": the first %s of %s. %s has all", page.Count(mostRows), page.Count(len(t.Rows)), report.JSONFile)
			t.Rows = t.Rows[:mostRows]
		}
		tables = append(tables, t)
	}
	return tables
}
