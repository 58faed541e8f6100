package report

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/report/page"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// At the end of a chaos run, the terminal shows the verdict and three tables: the rules and how often each was
// broken, the events that happened and how many were needed, and the measured figures with their limits. The HTML
// page uses the same three tables. The judge names its figures for programs ("recovery_p95_ms"), so this file also
// has the wording and the units in which people see them.

// Limits of the text table.
const (
	maxLines = 5   // details that are shown for one rule
	maxText  = 400 // characters of a detail or note
)

// Table writes the verdict as text: the reasons why it is not PASS, the rules with their counts, the first
// violations of each broken rule, the required events, and the figures. The text has no colours and no control
// characters.
func Table(w io.Writer, v *check.Verdict) error {
	var b bytes.Buffer
	fmt.Fprintf(&b, "verdict: %s\n", v.Verdict)
	for _, why := range v.Why {
		fmt.Fprintf(&b, "  %s\n", page.Clean(why, maxText))
	}
	rules(v).Text(&b)
	for _, r := range v.Invariants {
		if r.Verdict != check.Fail {
			continue
		}
		fmt.Fprintf(&b, "\n%s is broken. It must hold that %s.\n", page.Clean(r.Name, maxText), page.Clean(r.Sentence, maxText))
		shown := r.Details[:min(len(r.Details), maxLines)]
		for _, detail := range shown {
			fmt.Fprintf(&b, "  %s\n", page.Clean(detail, maxText))
		}
		if more := r.Count - len(shown); more > 0 {
			fmt.Fprintf(&b, "  and %s more\n", page.Count(more))
		}
	}
	coverage(v).Text(&b)
	figures(v).Text(&b)
	_, err := w.Write(b.Bytes())
	return err
}

func rules(v *check.Verdict) page.Table {
	t := page.Table{
		Caption: "What must hold, how often it was checked, and how often it did not hold",
		Numbers: []int{2, 3}, Head: []string{"INVARIANT", "VERDICT", "CHECKED", "VIOLATIONS"},
	}
	for _, r := range v.Invariants {
		t.Rows = append(t.Rows, []string{r.Name, r.Verdict, page.Count(r.Checked), page.Count(r.Count)})
	}
	return t
}

// coverage returns the table of events. It omits events that neither happened nor were required.
func coverage(v *check.Verdict) page.Table {
	t := page.Table{
		Caption: "What happened. If it is less than needed, the verdict is UNKNOWN",
		Numbers: []int{1, 2}, Head: []string{"COVERAGE", "HAPPENED", "NEEDED", ""},
	}
	for _, c := range v.Coverage {
		if c.Have == 0 && c.Need == 0 {
			continue
		}
		need, enough := "-", ""
		if c.Need > 0 {
			need = page.Count(c.Need)
		}
		if c.Have < c.Need {
			enough = "too few"
		}
		t.Rows = append(t.Rows, []string{c.Name, page.Count(c.Have), need, enough})
	}
	return t
}

func figures(v *check.Verdict) page.Table {
	t := page.Table{Caption: "Measurements and their limits", Numbers: []int{1, 2}, Head: []string{"FIGURE", "MEASURED", "AT MOST", ""}}
	for _, name := range measureNames(v) {
		value, most, verdict := "-", "-", ""
		if have, ok := v.Measures[name]; ok {
			value = figure(name, have)
		}
		if i := slices.IndexFunc(v.Bars, func(b check.Bar) bool { return b.Measure == name }); i >= 0 {
			most, verdict = figure(name, v.Bars[i].Most), v.Bars[i].Verdict
		}
		t.Rows = append(t.Rows, []string{meaning(name), value, most, verdict})
	}
	return t
}

// meanings gives the wording for each measure, in the order in which the measures are shown.
var meanings = []page.Fact{
	{Name: check.MeasureLost, Value: "accepted jobs that are missing"},
	{Name: check.MeasureDuplicates, Value: "duplicate runs"},
	{Name: "repeats_per_kill", Value: "jobs that a kill repeats, mean"},
	{Name: "repeats_per_kill_max", Value: "jobs that a kill repeats, max"},
	{Name: check.Throughput, Value: "settled jobs a second"},
	{Name: check.RecoveryP50, Value: "recovery after a kill, p50"},
	{Name: check.RecoveryP95, Value: "recovery after a kill, p95"},
	{Name: check.RecoveryMax, Value: "recovery after a kill, max"},
	{Name: check.LateP50, Value: "lateness of delayed jobs, p50"},
	{Name: check.LateP99, Value: "lateness of delayed jobs, p99"},
	{Name: check.LateMax, Value: "lateness of delayed jobs, max"},
	{Name: check.TickStoredP99, Value: "from a tick until its job was stored, p99"},
	{Name: "unheld_late_max_ms", Value: "longest wait of a job that nothing held"},
	{Name: "replica_lag_max_ms", Value: "longest lag of the slower replica"},
	{Name: check.TickLateP50, Value: "lateness of scheduled jobs, p50"},
	{Name: check.TickLateP99, Value: "lateness of scheduled jobs, p99"},
	{Name: check.TickLateMax, Value: "lateness of scheduled jobs, max"},
	{Name: check.PausePromotion, Value: "longest delay in moving a due job to waiting"},
	{Name: check.SpentGraceful, Value: "attempts spent by graceful stops"},
	{Name: check.Unexplained, Value: "sessions declared dead without a cause"},
	{Name: check.MeasureReclaimed, Value: "jobs taken from dead sessions"},
	{Name: check.StaleRefused, Value: "late results refused"},
	{Name: check.SettledAgain, Value: "stored results that were sent again"},
	{Name: check.SettleTime, Value: "from the last fault until all jobs had ended"},
	{Name: check.LossWindow, Value: "age of the oldest job that Redis lost"},
	{Name: check.OthersPause, Value: "longest pause of a queue on a healthy shard"},
	{Name: "machine_pause_max_ms", Value: "longest pause of all work when one machine failed"},
	{Name: "machine_restarts", Value: "restarts of a Redis or a Sentinel"},
	{Name: "master_losses", Value: "losses of the master's machine"},
	{Name: "slow_master_losses", Value: "of them with a pause over 10 s, or a failed enqueue"},
	{Name: "slow_master_stops", Value: "stops of the master that paused work for more than 5 s"},
	{Name: check.OthersCancelled, Value: "handlers cancelled on healthy shards"},
	{Name: check.GroupIdle, Value: "longest wait of a group that could start a job"},
	{Name: check.GroupRecovery, Value: "from a kill until its groups had their slots back, max"},
	{Name: history.RedisMemory + check.Grew, Value: "growth of the keys in Redis, bytes"},
	{Name: history.RedisKeys + check.Grew, Value: "growth of the number of keys"},
	{Name: history.NodeHeap + check.Grew, Value: "growth of a node's heap, bytes"},
	{Name: history.NodeMemory + check.Grew, Value: "growth of its resident memory, bytes"},
	{Name: history.NodeGoroutines + check.Grew, Value: "growth of its goroutines"},
	{Name: machines.NodeConnections + check.Grew, Value: "growth of its connections to the master"},
	{Name: history.NodeFiles + check.Grew, Value: "growth of its open files"},
	{Name: history.NodeSeries + check.Grew, Value: "growth of its metric series"},
	{Name: machines.DiskFiles + check.Grew, Value: "growth of the number of files on a disk"},
	{Name: machines.DiskOverdue + check.Grew, Value: "growth of append-only files that are overdue, bytes"},
	{Name: machines.DiskOtherBytes + check.Grew, Value: "growth of other files but the backups, bytes"},
}

// meaning returns the wording for a measure, or its name if meanings has none.
func meaning(name string) string {
	if i := slices.IndexFunc(meanings, func(m page.Fact) bool { return m.Name == name }); i >= 0 {
		return meanings[i].Value
	}
	return name
}

// measureNames returns the names of all figures that were measured or had a limit. The names in meanings come
// first, in that order, and the others follow alphabetically.
func measureNames(v *check.Verdict) []string {
	found := map[string]bool{}
	for name := range v.Measures {
		found[name] = true
	}
	for _, b := range v.Bars {
		found[b.Measure] = true
	}
	var names []string
	for _, m := range meanings {
		if found[m.Name] {
			names = append(names, m.Name)
			delete(found, m.Name)
		}
	}
	return append(names, slices.Sorted(maps.Keys(found))...)
}

// figure formats the value of a measure. A name that ends in "_ms" marks a duration.
func figure(name string, v float64) string {
	switch {
	case strings.HasSuffix(name, "_ms"):
		return micros(int64(math.Round(v * 1e3)))
	case v == math.Trunc(v) && math.Abs(v) < 1e15:
		return page.Count(int64(v))
	}
	return page.Decimal(v, 2)
}

// micros formats a number of µs in a suitable unit, such as "1.25 s". Below two minutes it shows up to three
// significant digits.
func micros(us int64) string {
	digits := func(v float64) string {
		switch {
		case v < 10:
			return page.Decimal(v, 2)
		case v < 100:
			return page.Decimal(v, 1)
		}
		return page.Decimal(v, 0)
	}
	switch d := time.Duration(us) * time.Microsecond; {
	case us == 0:
		return "0 s"
	case d < time.Millisecond:
		return fmt.Sprintf("%d µs", us)
	case d < time.Second:
		return digits(float64(us)/1e3) + " ms"
	case d < 2*time.Minute:
		return digits(float64(us)/1e6) + " s"
	default:
		return d.Round(time.Second).String()
	}
}
