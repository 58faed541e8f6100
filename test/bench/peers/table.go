package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/report/page"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

// table writes the report for people.
func (r *report) table(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %d cores, load average %s at the start, %s\n%s\n", r.Machine.CPU, r.Machine.Cores, r.Load, r.Machine.Go, r.Redis)
	if r.Postgres != "" {
		fmt.Fprintln(&b, r.Postgres)
	}
	fmt.Fprintf(&b, "%s jobs, handlers that do nothing except in drain-json, rows and fleet, medians of %d runs; 2x: Kelpie was twice as good\n", page.Count(r.Sizes.Jobs), r.Runs)
	for _, p := range r.Peers {
		fmt.Fprintf(&b, "%s %s: %s\n", p.Name, p.Version, strings.Join(p.Settings, "; "))
	}
	for _, res := range r.Results {
		fmt.Fprintf(&b, "\n%s: %s\n", res.Name, res.Title)
		if res.Without != "" {
			fmt.Fprintf(&b, "without %s\n", res.Without)
		}
		t := page.Table{Head: append([]string{""}, res.Labels...)}
		for _, f := range res.Figures {
			row := []string{f.Name}
			for _, label := range res.Labels {
				row = append(row, f.cell(label))
			}
			t.Rows = append(t.Rows, row)
		}
		t.Text(&b)
	}
	t := page.Table{Numbers: []int{3, 4}, Head: []string{"BAR", "FIGURE", "AGAINST", "BOUND", "GOT", ""}}
	for _, one := range r.Limits {
		met := map[bool]string{true: "met", false: "missed"}[one.Met]
		t.Rows = append(t.Rows, []string{one.Measure, one.Figure, one.Against, page.Decimal(one.Bound, 2), page.Decimal(one.Got, 2), met})
	}
	t.Text(&b)
	_, err := io.WriteString(w, b.String())
	return err
}

// cell has the median and the range of the runs, and the same of their ratios.
func (f figure) cell(label string) string {
	runs := f.Runs[label]
	if len(runs) == 0 {
		return "-"
	}
	write := func(v float64) string {
		if v >= 100 {
			return page.Count(int64(v + 0.5))
		}
		return page.Decimal(v, 2)
	}
	text := fmt.Sprintf("%s (%s to %s)", write(measure.Median(runs)), write(slices.Min(runs)), write(slices.Max(runs)))
	if ratios := f.ratios(label); label != "kelpie" && len(ratios) > 0 {
		text += fmt.Sprintf(" %.3gx (%.3g to %.3g)", measure.Median(ratios), slices.Min(ratios), slices.Max(ratios))
	}
	return text
}
