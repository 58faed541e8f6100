package structure

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// metric is an entry of docs/reference/metrics.md, which a test of package node
// writes from the code.
type metric struct {
	kind   string // only "histogram" matters
	labels []string
	text   string
}

var metricEntry = regexp.MustCompile("(?m)^- `(kelpie_[a-z_]+)(?:\\{([a-z,]+)\\})?`(?: \\((histogram)\\))?: (.+)$")

func metricsOf(t *testing.T) map[string]metric {
	t.Helper()
	all := map[string]metric{
		"up":     {kind: "gauge"}, // by Prometheus itself
		"ALERTS": {kind: "gauge", labels: []string{"alertname", "alertstate"}},
		// by the Prometheus client
		"process_cpu_seconds_total": {kind: "counter"}, "process_resident_memory_bytes": {kind: "gauge"},
	}
	for _, m := range metricEntry.FindAllStringSubmatch(document(t, "docs/reference/metrics.md"), -1) {
		all[m[1]] = metric{m[3], strings.Fields(strings.ReplaceAll(m[2], ",", " ")), m[4]}
	}
	if len(all) < 60 {
		t.Fatalf("the manual has %d metrics only", len(all))
	}
	return all
}

var (
	selector  = regexp.MustCompile(`\b(up|ALERTS|(?:kelpie|process|go)_[a-z_]+)\b(?:\{([^}]*)\})?`)
	matcher   = regexp.MustCompile(`([a-z_]+)\s*(?:=~|!~|!=|=)\s*"([^"]*)"`)
	grouping  = regexp.MustCompile(`\b(?:by|on|without|ignoring) \(([^)]*)\)`)
	histogram = regexp.MustCompile(`_(bucket|sum|count)$`)
)

// fixed are the labels whose values come from a list in the help of the metric.
var fixed = []string{"state", "move", "outcome", "cause", "reason", "trouble", "call"}

// strange says what an expression of PromQL names that no node exports.
func strange(expr string, all map[string]metric) (faults []string) {
	fault := func(format string, a ...any) { faults = append(faults, fmt.Sprintf(format, a...)) }
	labels := []string{"job", "instance", "le"}
	for _, s := range selector.FindAllStringSubmatch(expr, -1) {
		name := s[1]
		if base := histogram.ReplaceAllString(name, ""); all[base].kind == "histogram" {
			if base == name {
				fault("%s is a histogram: take its _bucket, _sum or _count", name)
			}
			name = base
		}
		m, known := all[name]
		if !known {
			fault("there is no metric %s", name)
		}
		labels = append(labels, m.labels...)
		for _, l := range matcher.FindAllStringSubmatch(s[2], -1) {
			if !slices.Contains(append([]string{"job", "instance"}, m.labels...), l[1]) {
				fault("%s has no label %s", name, l[1])
			}
			for _, word := range strings.Split(l[2], "|") {
				if slices.Contains(fixed, l[1]) && !regexp.MustCompile(`\b`+regexp.QuoteMeta(word)+`\b`).MatchString(m.text) {
					fault("%s has no %s %q", name, l[1], word)
				}
			}
		}
	}
	for _, g := range grouping.FindAllStringSubmatch(expr, -1) {
		for _, label := range strings.Split(g[1], ",") {
			if !slices.Contains(labels, strings.TrimSpace(label)) {
				fault("no metric in it has the label %s", strings.TrimSpace(label))
			}
		}
	}
	return faults
}

// dashboard is what is looked at of dashboard.json.
type dashboard struct {
	Templating struct {
		List []struct{ Name, Definition string }
	}
	Panels []struct {
		ID                       int
		Type, Title, Description string
		GridPos                  struct{ X, Y, W, H int }
		Datasource               struct{ UID string }
		Targets                  []struct{ Expr string }
		FieldConfig              struct{ Defaults struct{ Unit string } }
	}
}

func readDashboard(t *testing.T) (d dashboard) {
	t.Helper()
	if err := json.Unmarshal([]byte(document(t, "deploy/monitoring/dashboard.json")), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

// expressions are all that monitoring asks, by where it stands.
func expressions(t *testing.T) map[string][]string {
	t.Helper()
	alerts := document(t, "deploy/monitoring/alerts.yml")
	all := map[string][]string{}
	for _, m := range regexp.MustCompile(`(?m)^ +- alert: (\w+)\n +expr: (.+)$`).FindAllStringSubmatch(alerts, -1) {
		all["alert "+m[1]] = []string{m[2]}
	}
	if n := strings.Count(alerts, "- alert:"); n < 15 || n != len(all) {
		t.Fatalf("read %d of %d alerts: expr follows alert, on one line", len(all), n)
	}
	for _, m := range regexp.MustCompile(`series: '([^']+)'`).FindAllStringSubmatch(document(t, "deploy/monitoring/alerts_test.yml"), -1) {
		all["alerts_test.yml"] = append(all["alerts_test.yml"], m[1])
	}
	d := readDashboard(t)
	for _, v := range d.Templating.List {
		if q, isQuery := strings.CutPrefix(v.Definition, "label_values("); isQuery {
			query, label, _ := strings.Cut(strings.TrimSuffix(q, ")"), ", ")
			all["variable "+v.Name] = []string{"sum by (" + label + ") (" + query + ")"}
		}
	}
	for _, p := range d.Panels {
		for _, target := range p.Targets {
			all["panel "+p.Title] = append(all["panel "+p.Title], target.Expr)
		}
	}
	return all
}

func TestMonitoringAsksForWhatNodesExport(t *testing.T) {
	t.Parallel()
	metrics := metricsOf(t)
	for where, exprs := range expressions(t) {
		for _, expr := range exprs {
			for _, fault := range strange(expr, metrics) {
				t.Errorf("%s: %s\n\t%s", where, fault, expr)
			}
		}
	}
	for expr, want := range map[string]string{
		`sum by (job) (kelpie_sweeper{job="a"})`:              "",
		`kelpie_sweepers`:                                     "there is no metric kelpie_sweepers",
		`kelpie_queue_jobs{state="asleep"}`:                   `kelpie_queue_jobs has no state "asleep"`,
		`kelpie_queue_jobs{state=~"waiting|dead"}`:            "",
		`kelpie_active{queue="mail"}`:                         "kelpie_active has no label queue",
		`rate(kelpie_run_seconds[5m])`:                        "kelpie_run_seconds is a histogram: take its _bucket, _sum or _count",
		`sum by (le, kind) (rate(kelpie_run_seconds_bucket))`: "",
		`sum by (queue) (kelpie_active)`:                      "no metric in it has the label queue",
	} {
		if got := strings.Join(strange(expr, metrics), "; "); got != want {
			t.Errorf("%s: %q, want %q", expr, got, want)
		}
	}
}

func TestTheDashboardIsTidy(t *testing.T) {
	t.Parallel()
	titles, taken, ids := map[string]bool{}, map[[2]int]string{}, map[int]bool{}
	asked := map[string]string{}
	for _, p := range readDashboard(t).Panels {
		if titles[p.Type+p.Title] || ids[p.ID] || p.Title == "" {
			t.Errorf("panel %d %q: its title or id is there twice, or missing", p.ID, p.Title)
		}
		titles[p.Type+p.Title], ids[p.ID] = true, true
		for x := p.GridPos.X; x < p.GridPos.X+p.GridPos.W; x++ {
			for y := p.GridPos.Y; y < p.GridPos.Y+p.GridPos.H; y++ {
				if other := taken[[2]int{x, y}]; other != "" || x >= 24 {
					t.Fatalf("panel %q lies on %q, or beyond the right edge", p.Title, other)
				}
				taken[[2]int{x, y}] = p.Title
			}
		}
		if p.Type == "row" {
			continue
		}
		if p.Description == "" || p.Datasource.UID != "${datasource}" || len(p.Targets) == 0 {
			t.Errorf("panel %q needs a description, the datasource of the variable, and a query", p.Title)
		}
		if p.FieldConfig.Defaults.Unit == "" && p.Type != "table" && p.Type != "state-timeline" {
			t.Errorf("panel %q has no unit", p.Title)
		}
		for _, target := range p.Targets {
			if other := asked[target.Expr]; other != "" && p.Type != "table" && p.Type != "state-timeline" {
				t.Errorf("panels %q and %q ask the same", other, p.Title)
			}
			asked[target.Expr] = p.Title
		}
	}
}

// TestPromtoolAgrees has the last word on PromQL: it checks all expressions, plays
// the faults of alerts_test.yml and reads prometheus.yml.
func TestPromtoolAgrees(t *testing.T) {
	t.Parallel()
	testkit.Slow(t) // the gate runs it in the part alerts
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("needs promtool, which .ci/run fetches")
	}
	var rules strings.Builder
	rules.WriteString("groups: [{name: dashboard, rules: [\n")
	variable := regexp.MustCompile(`\$\w+`)
	for where, exprs := range expressions(t) {
		for _, expr := range exprs {
			expr = variable.ReplaceAllString(strings.ReplaceAll(expr, "$__rate_interval", "5m"), "x")
			quoted, err := json.Marshal(expr)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&rules, "  {record: x, labels: {at: %q, n: \"%d\"}, expr: %s},\n", where, rules.Len(), quoted)
		}
	}
	rules.WriteString("]}]\n")
	asked := filepath.Join(t.TempDir(), "asked.yml")
	if err := os.WriteFile(asked, []byte(rules.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"check", "rules", asked}, {"check", "config", "prometheus.yml"}, {"test", "rules", "alerts_test.yml"}} {
		cmd := exec.Command(promtool, args...)
		cmd.Dir = filepath.Join("..", "..", "deploy", "monitoring")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}
