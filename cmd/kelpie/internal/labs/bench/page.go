// Package bench presents the results of "kelpie bench" to people: as text for the terminal, and as an HTML page
// with charts. Both forms begin with the Redis and the machine that were measured, because the figures mean little
// without them. The package measures nothing itself.
//
// The texts and the layout may change in any release. Programs should read the JSON of measure.Report instead.
package bench

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/report/page"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

// Table writes a report as text: what it ran on, the figures, the percentiles of
// times, what Redis spent, and notes. It has no colours.
func Table(w io.Writer, r *measure.Report) error {
	var b bytes.Buffer
	for _, f := range about(r) {
		fmt.Fprintf(&b, "%-10s %s\n", f.Name, f.Value)
	}
	for _, t := range tables(r.Measures) {
		t.Text(&b)
	}
	notes := notes(r.Measures)
	if len(notes) > 0 {
		b.WriteByte('\n')
	}
	for _, note := range notes {
		fmt.Fprintln(&b, note)
	}
	_, err := w.Write(b.Bytes())
	return err
}

// Page returns a report as one HTML page.
func Page(r *measure.Report) ([]byte, error) {
	at := r.At.UTC().Format("2006-01-02 15:04:05") + " UTC"
	what, means := persistence(r.Server)
	p := page.Page{
		Title: "Kelpie bench, " + at, Summary: fmt.Sprintf("%s. It keeps: %s.", server(r.Server), what), Problems: problems(r, means), Key: keyFigures(r.Measures),
		Sections: []page.Section{{Title: "What it ran on", Facts: about(r)}, {Title: "Charts", Charts: charts(r.Measures)}, {Title: "All figures", Tables: tables(r.Measures), List: notes(r.Measures)}},
		Footer:   "Made by kelpie bench. docs/evidence/bench.md says how to read it; kelpie bench --json has the same for programs.",
	}
	if len(r.Measures) == 0 {
		p.Sections[1].Text = "Nothing was measured."
	}
	return p.HTML()
}

// about lists the conditions of a bench: the Redis, the machine, the sizes and the version of Kelpie.
func about(r *measure.Report) []page.Fact {
	what, means := persistence(r.Server)
	where := machine(r.Machine)
	if r.Server.SameHost && !r.Server.Embedded {
		where += "; Redis, the bench and its nodes share these cores: apart from each other each would do more"
	}
	if s := r.Machine.Stolen; s >= 0.01 {
		where += fmt.Sprintf("; %.0f%% of the cores' time went to other virtual machines meanwhile: the longest times are theirs", 100*s)
	}
	redis := []page.Fact{{Name: "redis", Value: server(r.Server)}, {Name: "keeps", Value: what + ": " + means}}
	return slices.Concat(redis, delays(r.Delays), []page.Fact{
		{Name: "maxmemory", Value: maxMemory(r.Server)},
		{Name: "machine", Value: where},
		{Name: "sizes", Value: sizes(r.Options)},
		{Name: "kelpie", Value: page.Clean(r.Kelpie, 100)},
		{Name: "took", Value: duration(r.Took) + " from " + r.At.UTC().Format("2006-01-02 15:04:05") + " UTC on"},
	})
}

// delays says how long one call waits for the network, the disk and the replicas, and what speed is possible at
// best with these delays.
func delays(d *measure.Delays) []page.Fact {
	if d == nil {
		return nil
	}
	call := fmt.Sprintf("%s ms: round trip %s, sync %s", page.Decimal(d.Call, 2), page.Decimal(d.RoundTrip, 2), page.Decimal(d.Sync, 2))
	if d.Replicas > 0 {
		call += ", replicas " + page.Decimal(d.Replicas, 2)
	}
	facts := []page.Fact{
		{Name: "a call", Value: call},
		{Name: "at best", Value: fmt.Sprintf("an enqueue takes %s ms, and its job starts after %s ms; one caller or one strict group does %s jobs a second",
			page.Decimal(d.Call, 2), page.Decimal(d.Start, 2), figure(d.OneByOne))},
	}
	for _, text := range d.Advice {
		facts = append(facts, page.Fact{Name: "advice", Value: text})
	}
	return facts
}

// problems returns what makes the whole report doubtful: a measure whose jobs were not delivered exactly once, or
// the use of the embedded Redis. means is the text that explains the second case.
func problems(r *measure.Report, means string) []string {
	for _, m := range r.Measures {
		if m.Lost > 0 || m.Jobs > 0 && !m.Exact {
			return []string{name(m) + ": " + delivery(m)}
		}
	}
	if r.Server.Embedded {
		return []string{means}
	}
	return nil
}

// keyFigures returns the figures for the top of the page: the first result of each measure, except for limit and
// enqueue-single.
func keyFigures(all []measure.Measure) (facts []page.Fact) {
	seen := map[string]bool{"limit": true, "enqueue-single": true}
	for _, m := range all {
		if !seen[m.Name] {
			seen[m.Name] = true
			facts = append(facts, page.Fact{Name: name(m) + ", " + unit(m), Value: figure(m.Median)})
		}
	}
	return facts
}

// notes returns the notes of all measures, without duplicates.
func notes(all []measure.Measure) (notes []string) {
	seen := map[string]bool{}
	for _, m := range all {
		for _, text := range m.Notes {
			note := page.Clean(m.Name, 40) + ": " + page.Clean(text, 400)
			if !seen[note] {
				seen[note] = true
				notes = append(notes, note)
			}
		}
	}
	return notes
}

func tables(all []measure.Measure) []page.Table {
	figures := page.Table{
		Caption: "Median of the runs, and the lowest and the highest of them",
		Numbers: []int{1, 2, 3}, Head: []string{"MEASURE", "MEDIAN", "LEAST", "MOST", "UNIT", "DELIVERY"},
	}
	times := page.Table{
		Caption: "Percentiles of all runs together, in ms; of limit and enqueue those of single calls",
		Numbers: []int{1, 2, 3, 4, 5, 6}, Head: []string{"MS, ALL RUNS TOGETHER", "SAMPLES", "P50", "P90", "P99", "P99.9", "MOST"},
	}
	costs := page.Table{
		Caption: "What each job cost Redis, medians of the runs. Commands include those inside scripts; reads are those of sockets, about the round trips",
		Numbers: []int{1, 2, 3}, Head: []string{"REDIS SPENT", "CPU S/100,000", "COMMANDS EACH", "READS EACH"},
	}
	for _, m := range all {
		figures.Rows = append(figures.Rows, []string{name(m), figure(m.Median), figure(m.Min), figure(m.Max), unit(m), delivery(m)})
		if t := m.Times; t != nil {
			times.Rows = append(times.Rows, []string{name(m), page.Count(t.Samples), figure(t.P50), figure(t.P90), figure(t.P99), figure(t.P999), figure(t.Max)})
		}
		if c := m.Cost; c != nil {
			costs.Rows = append(costs.Rows, []string{name(m), known(c.CPU), known(c.Commands), known(c.Reads)})
		}
	}
	return []page.Table{figures, times, costs}
}

func charts(all []measure.Measure) []page.Chart {
	rates := page.Chart{Title: "How much a second", Text: "The bar is the median, each dot a run."}
	times := page.Chart{Title: "Times in ms", Text: "Percentiles of all runs together. Each line of the axis is ten times the one before.", Log: true, Marks: []string{"p50", "p90", "p99", "p99.9", "most"}}
	bytes := page.Chart{Title: "Bytes of Redis for each job", Text: rates.Text}
	cpu := page.Chart{Title: "CPU seconds that Redis spent on 100,000 jobs", Text: "The bar is the median of the runs."}
	for _, m := range all {
		row := page.Row{Label: page.Clean(name(m), 50), Value: figure(m.Median), Bar: m.Median, Marks: m.Runs}
		switch {
		case m.Better == measure.Higher && strings.HasSuffix(m.Unit, "/s"):
			rates.Rows = append(rates.Rows, row)
		case strings.HasPrefix(m.Unit, "bytes"):
			bytes.Rows = append(bytes.Rows, row)
		}
		if t := m.Times; t != nil && t.Samples > 0 {
			times.Rows = append(times.Rows, page.Row{Label: row.Label, Value: "p99 " + figure(t.P99), Bar: t.Max, Marks: []float64{t.P50, t.P90, t.P99, t.P999, t.Max}})
		}
		if m.Cost != nil && m.Cost.CPU >= 0 {
			cpu.Rows = append(cpu.Rows, page.Row{Label: row.Label, Value: figure(m.Cost.CPU), Bar: m.Cost.CPU})
		}
	}
	return []page.Chart{rates, times, bytes, cpu}
}
