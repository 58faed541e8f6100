package manual

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestTheREADMEHasTheMeasuredFigures(t *testing.T) {
	t.Parallel()
	pages := strings.ReplaceAll(Read(t, "docs/figures.md").Text+Read(t, "docs/figures-peers.md").Text, "**", "")
	// figure returns the number or range that stands in place of # in a pattern.
	figure := func(pattern string) string {
		m := regexp.MustCompile(strings.Replace(pattern, "#", `([\d.]+(?: to [\d.]+)?)`, 1)).FindStringSubmatch(pages)
		if m == nil {
			t.Fatalf("the pages of figures have nothing like %q", pattern)
		}
		return m[1]
	}
	lastCell := func(row string) string { return figure(row + ` \|.*\| # \|\n`) }
	asynq := func(measure string) string { return lastCell("`" + measure + "`") }
	_, slowestRecovery, _ := strings.Cut(figure("ran again within # s"), " to ")

	readme := Read(t, "README.md").Text
	for _, want := range []string{
		fmt.Sprintf("run again | within %g s", math.Ceil(testkit.Must(strconv.ParseFloat(slowestRecovery, 64)))),
		fmt.Sprintf("| %s times as fast as asynq with 10 workers, and %s times with 100", asynq("drain-json-10"), asynq("drain-json")),
		fmt.Sprintf("| %s times as fast as asynq with 50 callers, and %s times with one", asynq("enqueue"), asynq("enqueue-single")),
		fmt.Sprintf("| %s times as fast as Celery, and %s times as fast as BullMQ", figure(`concurrency 10 \|[^|]*\| # `), lastCell("concurrency 10")),
		fmt.Sprintf("from Node.js | %s times as fast", lastCell("enqueue, one caller")),
		fmt.Sprintf("arrives alone | %s times as much", figure(" # times as much CPU")),
	} {
		if !strings.Contains(readme, want) {
			t.Errorf("by the pages of figures, README.md should say %q", want)
		}
	}
	_, table, _ := strings.Cut(strings.ReplaceAll(readme, "**", ""), "| | Kelpie | NATS | RabbitMQ |\n| --- | --- | --- | --- |\n")
	table, _, _ = strings.Cut(table, "\n\n")
	for row := range strings.SplitSeq(table, "\n") {
		name, values, _ := strings.Cut(strings.TrimPrefix(row, "| "), " | ")
		if values == "" || !regexp.MustCompile(regexp.QuoteMeta(name)+` \|[^|]*\| `+regexp.QuoteMeta(values)).MatchString(pages) {
			t.Errorf("the pages of figures do not have the row %q of README.md", row)
		}
	}
}
