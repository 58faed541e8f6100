package metrics

import (
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
	"github.com/kelpiehq/kelpie/lock"
)

var updatePages = flag.Bool("update", false, "write the page of the metrics again")

// metricSections sorts the metrics by how their names begin. The first section that fits takes a metric.
var metricSections = []struct{ title, names, intro string }{
	{"Queues", "queue_", "A node reads these from Redis at each scrape, for the queues that it or its pull workers serve. " +
		"All nodes of a queue return the same numbers, so use the maximum. They are absent while Redis does not answer."},
	{"Jobs on this node", "active|attempts|breaker|error_hook|lateness|oldest|overrun|pull|run|stale|unclaimed|unserved|wait|workers",
		"Each node counts only its own work, so add up the counters of all nodes."},
	{"Flows", "flow", "Only the sweeper has these, from the first [flow](../guides/flows.md) on."},
	{"Outboxes", "outbox", "Only nodes that relay an [outbox](../guides/outbox.md) have these. Add up the counters, and use the maximum of the gauges. " +
		"While the database is away, the gauges keep their last values."},
	{"The node and Redis", "build|doubt|draining|exchange|redis|sessions",
		"The gauges of memory and lost data are the same on all nodes, and absent while Redis does not answer."},
	{"Three machines", "machine", "These are what [`kelpie machines`](../troubleshoot/sick-machines.md) shows. All nodes have the same, so use the maximum."},
	{"The sweeper and schedules", "lock|schedule|sweeper|tenures",
		"The counters cover only the time when this node was the sweeper, so add up those of all nodes."},
	{"Gossip", "gossip", "These show how well this node [reaches the others](gossip.md)."},
	{"HTTP API", "http", "A route looks like `GET /v1/queues/{queue}`, and `/` stands for unknown ones."},
}

var described = regexp.MustCompile(`^Desc\{fqName: "kelpie_([a-z_]+)", help: "([^"]+)", unit: "", constLabels: \{\}, variableLabels: (\{[a-z,]*\})\}$`)

// metricEntries returns a line of Markdown for each metric, by its name without "kelpie_".
func metricEntries(t *testing.T) map[string]string {
	t.Helper()
	entries := map[string]string{}
	for _, c := range New(Options{}).own {
		note := ""
		switch c.(type) {
		case *prometheus.HistogramVec, prometheus.Histogram:
			note = " (histogram)"
		}
		descs := make(chan *prometheus.Desc, 1000)
		c.Describe(descs)
		close(descs)
		for d := range descs {
			m := described.FindStringSubmatch(d.String())
			if m == nil {
				t.Fatalf("cannot read %v", d)
			}
			entries[m[1]] = fmt.Sprintf("- `kelpie_%s%s`%s: %s\n", m[1], strings.TrimSuffix(m[3], "{}"), note, m[2])
		}
	}
	return entries
}

func TestTheMetricsPageIsThatOfTheHelpTexts(t *testing.T) {
	t.Parallel()
	entries, text := metricEntries(t), ""
	for _, s := range metricSections {
		text += "\n## " + s.title + "\n\n" + s.intro + "\n\n"
		fits := regexp.MustCompile("^(" + s.names + ")")
		for _, name := range slices.Sorted(maps.Keys(entries)) {
			if fits.MatchString(name) {
				text += entries[name]
				delete(entries, name)
			}
		}
	}
	for name := range entries {
		t.Errorf("no row of metricSections fits kelpie_%s", name)
	}
	manual.CheckSection(t, "docs/reference/metrics.md", text, *updatePages)
}

func TestHelpTextsNameTheValuesOfTheirLabels(t *testing.T) {
	t.Parallel()
	entries := metricEntries(t)
	for name, values := range map[string]any{
		"redis_errors_total":    "full read_only refused busy wrong_type cluster closed format no_script unreachable no_answer other",
		"gossip_warnings_total": cluster.Troubles(),
		"tenures_ended_total":   lock.Reasons,
		"attempts_total": []fmt.Stringer{
			jobdata.OutcomeComplete, jobdata.OutcomeRetry, jobdata.OutcomeDead, jobdata.OutcomeSnooze, jobdata.OutcomeRelease, jobdata.OutcomeNoHandler,
		},
	} {
		for value := range strings.FieldsSeq(strings.Trim(fmt.Sprint(values), "[]")) {
			if !strings.Contains(entries[name], " "+value) {
				t.Errorf("the help of kelpie_%s lacks the value %s", name, value)
			}
		}
	}
}
