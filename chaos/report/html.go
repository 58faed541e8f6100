package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/report/page"
)

// After a chaos run, a person wants to see quickly whether it passed, and if not, what happened when. report.html
// shows the verdict, a timeline of faults and jobs, the recovery after each kill, and each duplicate run with its
// cause. The functions here choose that content, and package page turns it into HTML. Long lists are cut, so that
// the page stays small even for a long run.

// Limits on the size of the page. They do not apply to report.json.
const (
	maxRows = 200 // rows of a table
	maxBars = 40  // kills in the chart
)

// render returns report.html.
func render(h *history.History, d *Document) ([]byte, error) {
	p := page.Page{
		Title: strings.TrimSpace("Chaos run "+d.Run.Scenario) + fmt.Sprintf(", seed %d", d.Run.Seed), Verdict: d.Verdict.Verdict, Summary: summary(d),
		Sections: []page.Section{
			{Title: "Run", Facts: about(d.Run)},
			{Title: "Verdict", Tables: []page.Table{rules(d.Verdict), coverage(d.Verdict), figures(d.Verdict)}, List: details(d.Verdict)},
			{Title: "Timeline", Text: "Bands are faults: red for processes, violet for Redis, and orange for the network, machines and all else.", Timeline: timeline(h, d)},
			recoveries(d),
			{Title: "Lateness", Charts: []page.Chart{histogram("Delayed jobs by how long after their due time they started, where a worker was free", d.Lateness)}},
			duplicates(d),
			faultList(d),
			{Title: "Machine", Text: fmt.Sprintf("How late a plain timer of the runner fired: p50 %s, p99 %s, at most %s. Where it is late, heartbeats, recoveries and starts of jobs are late too. Redis did not answer %d of %d samples.",
				micros(d.Machine.TimerP50), micros(d.Machine.TimerP99), micros(d.Machine.TimerMax), d.Machine.Silent, d.Machine.Samples)},
		},
		Footer: "The full data is in report.json, next to this page.",
	}
	for _, why := range d.Why {
		p.Problems = append(p.Problems, page.Clean(why, maxText))
	}
	for _, name := range []string{check.MeasureLost, check.RecoveryP95, check.RecoveryMax, check.LateP99, check.MeasureDuplicates, check.Throughput} {
		if v, ok := d.Measures[name]; ok {
			p.Key = append(p.Key, page.Fact{Name: meaning(name), Value: figure(name, v)})
		}
	}
	return p.HTML()
}

func summary(d *Document) string {
	count := map[string]int{}
	for _, r := range d.Invariants {
		count[r.Verdict]++
	}
	struck := 0
	for _, f := range d.Faults {
		if !f.Skipped {
			struck++
		}
	}
	return fmt.Sprintf("%d invariants: %d hold, %d are broken, %d are not decided. %d faults, %d kills of nodes that held jobs.",
		len(d.Invariants), count[check.Pass], count[check.Fail], count[check.Unknown], struck, len(d.Kills))
}

// about says what was tested, where and when. Unknown values are left out.
func about(r history.Run) []page.Fact {
	s := r.Settings
	facts := []page.Fact{
		{Name: "command", Value: r.Command}, {Name: "cases", Value: strings.Join(r.Cases, ", ")},
		{Name: "Kelpie", Value: strings.TrimSpace(r.Version + " " + r.Commit)}, {Name: "binary", Value: r.Kelpie}, {Name: "Go", Value: r.Go}, {Name: "system", Value: r.System},
		{Name: "Redis", Value: r.Redis}, {Name: "durability", Value: r.Durable}, {Name: "topology", Value: s.Topology},
		{Name: "sizes", Value: fmt.Sprintf("%d nodes of %d workers, %s jobs, queues %s", s.Nodes, s.Workers, page.Count(s.Jobs), strings.Join(s.Queues, ", "))},
	}
	if r.Loss.Window > 0 {
		facts = append(facts, page.Fact{Name: "Redis may lose", Value: fmt.Sprintf("what it acknowledged in the last %v: %s", r.Loss.Window, r.Loss.Why)})
	}
	if !r.Started.IsZero() {
		facts = append(facts, page.Fact{Name: "started", Value: r.Started.UTC().Format("2006-01-02 15:04:05 UTC")})
	}
	return slices.DeleteFunc(facts, func(f page.Fact) bool { return f.Value == "" })
}

// details lists the details of all rules, and the lost jobs.
func details(v *check.Verdict) (lines []string) {
	for _, r := range v.Invariants {
		for _, detail := range r.Details[:min(len(r.Details), maxRows/10)] {
			lines = append(lines, page.Clean(r.Name+": "+detail, maxText))
		}
	}
	for _, id := range v.Lost[:min(len(v.Lost), maxRows)] {
		lines = append(lines, page.Clean("lost job: "+id, maxText))
	}
	return lines
}

// counted reports whether a kill counts for the recovery time: no fault of Redis or the network came between, a
// worker was free, and the jobs did run again.
func counted(k check.Recovery) bool { return k.RedisUp && k.Free && k.Running > 0 }

// recoveries returns the section about the kills of nodes that held jobs. If there are too many kills, it shows
// those with the slowest recovery.
func recoveries(d *Document) page.Section {
	s := page.Section{Title: "Recovery", Text: "No node that held jobs was killed."}
	kills := slices.SortedStableFunc(slices.Values(d.Kills), func(a, b check.Recovery) int { return cmp.Compare(b.Running, a.Running) })
	if len(kills) == 0 {
		return s
	}
	s.Text = "A kill does not count if another fault came between or no worker was free." + first(len(kills))
	chart := page.Chart{Title: "Seconds after each kill that counts", Text: "Slowest first.", Marks: []string{"death noticed", "session declared dead", "last job runs again"}}
	table := page.Table{
		Caption: "Kills of nodes that held jobs. Times are from the kill on", Numbers: []int{0, 1, 4, 5, 6, 7},
		Head: []string{"FAULT", "AT", "KIND", "NODE", "JOBS", "NOTICED", "DECLARED DEAD", "RUNNING AGAIN", "COUNTS"},
	}
	known := func(us int64) string {
		if us == 0 {
			return "never"
		}
		return micros(us)
	}
	for _, k := range kills {
		if counted(k) && len(chart.Rows) < maxBars {
			seconds := func(us int64) float64 { return float64(us) / 1e6 }
			chart.Rows = append(chart.Rows, page.Row{
				Label: fmt.Sprintf("#%d %s", k.N, page.Clean(k.Node, 30)), Value: micros(k.Running), Bar: seconds(k.Running),
				Marks: []float64{seconds(k.Noticed), seconds(k.Condemned), seconds(k.Running)},
			})
		}
		if len(table.Rows) < maxRows {
			counts := map[bool]string{true: "yes", false: "no"}[counted(k)]
			table.Rows = append(table.Rows, []string{fmt.Sprint(k.N), micros(max(0, k.T-d.begin)), k.Kind, k.Node, page.Count(k.Jobs), known(k.Noticed), known(k.Condemned), known(k.Running), counts})
		}
	}
	s.Charts = []page.Chart{chart, histogram("Kills by recovery time", d.Recovery)}
	s.Tables = []page.Table{table}
	return s
}

// first returns a sentence that says that a table was cut, or "" if all its rows fit.
func first(all int) string {
	if all <= maxRows {
		return ""
	}
	return fmt.Sprintf(" The first %d of %s are here, more are in report.json.", maxRows, page.Count(all))
}

func histogram(title string, buckets []check.Bucket) page.Chart {
	c := page.Chart{Title: title, Text: "Each row has an upper bound."}
	for _, b := range buckets {
		c.Rows = append(c.Rows, page.Row{Label: "≤ " + micros(int64(b.Most*1e3)), Value: page.Count(b.Count), Bar: float64(b.Count)})
	}
	return c
}

func duplicates(d *Document) page.Section {
	t := page.Table{Caption: "Second runs and their causes", Numbers: []int{2}, Head: []string{"JOB", "CAUSE", "FAULT", "RUNS"}}
	for _, dup := range d.Duplicates[:min(len(d.Duplicates), maxRows)] {
		var runs []string
		for _, r := range dup.Runs[:min(len(dup.Runs), maxLines)] {
			runs = append(runs, fmt.Sprintf("%s, attempt %d, from %s", r.Node, r.Attempt, micros(max(0, r.From-d.begin))))
		}
		t.Rows = append(t.Rows, []string{page.Clean(dup.Queue+"/"+dup.ID, maxText), page.Clean(cmp.Or(dup.Cause, "none found"), maxText), fmt.Sprint(dup.Fault), page.Clean(strings.Join(runs, "; "), maxText)})
	}
	count := len(d.Duplicates)
	if count == check.MostDuplicates { // the judge may have cut the list, but its measure counts all jobs
		count = max(count, int(d.Measures[check.MeasureDuplicates]))
	}
	text := fmt.Sprintf("%s jobs ran more than once for the same attempt, or twice at the same time.", page.Count(count))
	return page.Section{Title: "Duplicates", Text: text + first(count), Tables: []page.Table{t}}
}

func faultList(d *Document) page.Section {
	t := page.Table{
		Caption: "What was broken, when and where, and how many jobs ran there", Numbers: []int{0, 1, 4, 5},
		Head: []string{"FAULT", "AT", "KIND", "TARGETS", "LASTED", "JOBS HIT", "NOTE"},
	}
	for _, f := range d.Faults[:min(len(d.Faults), maxRows)] {
		note := f.Note
		if f.Sick != "" {
			note = "health was bad " + f.Sick + " it: " + note
		}
		lasted := micros(f.End - f.Begin)
		if f.Skipped {
			lasted = "skipped"
		}
		t.Rows = append(t.Rows, []string{fmt.Sprint(f.N), micros(f.Begin), f.Kind, page.Clean(strings.Join(f.Targets, ", "), maxText), lasted, page.Count(f.Held), page.Clean(note, maxText)})
	}
	return page.Section{Title: "Faults", Text: fmt.Sprintf("%s faults.", page.Count(len(d.Faults))) + first(len(d.Faults)), Tables: []page.Table{t}}
}

// timeline returns the chart of the whole run: the numbers of jobs over time, with a band for each fault.
func timeline(h *history.History, d *Document) *page.Timeline {
	t := &page.Timeline{Length: 1e6}
	figures := map[string][]page.Point{}
	for _, s := range h.Samples {
		at := max(0, s.T-d.begin)
		t.Length = max(t.Length, at)
		for _, state := range []string{"active", "waiting", "delayed"} {
			figures[state] = append(figures[state], page.Point{At: at, Value: float64(s.Jobs[state]), Gap: s.Error != ""})
		}
	}
	for _, f := range d.Faults {
		t.Length = max(t.Length, f.End)
		if !f.Skipped && len(t.Bands) < 5*maxRows {
			t.Bands = append(t.Bands, page.Band{From: f.Begin, To: f.End, Class: target(f.Kind), Says: fmt.Sprintf("#%d %s", f.N, page.Clean(f.Kind, 40))})
		}
	}
	settled := settlements(h, d.begin)
	for _, at := range settled {
		t.Length = max(t.Length, at)
	}
	t.Panels = []page.Panel{
		{Title: "settled jobs a second", Points: rates(settled, t.Length)}, {Title: "active jobs", Points: figures["active"]},
		{Title: "waiting jobs", Points: figures["waiting"]}, {Title: "delayed jobs", Points: figures["delayed"]},
	}
	return t
}

// settlements returns when Redis stored each result of a job, in µs after from. It translates Redis's time to this
// machine's clock. If the run has no readings for that, it uses the time at which the log was read.
func settlements(h *history.History, from int64) (all []int64) {
	for _, step := range h.Steps {
		at := step.T
		if h.Clock != nil {
			if t, _, ok := h.Clock.Local(step.US - h.Run.ClocksAhead[step.Queue]*1000); ok {
				at = t
			}
		}
		for _, m := range step.Moves {
			if m.What == history.Settle {
				all = append(all, max(0, at-from))
			}
		}
	}
	return all
}

// rates divides the run into intervals of at least half a second, and returns the events a second in each interval.
func rates(at []int64, length int64) []page.Point {
	if len(at) == 0 {
		return nil
	}
	piece := max(length/200, 500_000)
	points := make([]page.Point, length/piece+1)
	for _, t := range at {
		points[min(int(t/piece), len(points)-1)].Value++
	}
	for i := range points {
		points[i].At = int64(i) * piece
		points[i].Value *= 1e6 / float64(min(piece, max(length-points[i].At, piece/10))) // the last piece is shorter
	}
	return points
}
