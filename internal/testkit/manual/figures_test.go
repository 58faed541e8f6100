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

// The README repeats a few measured figures. This test reads them from the pages in docs/evidence, so that it
// fails if a new measurement changes those pages and leaves the README behind.
func TestTheREADMEHasTheMeasuredFigures(t *testing.T) {
	t.Parallel()
	pages := strings.ReplaceAll(Read(t, "docs/evidence/figures.md").Text+Read(t, "docs/evidence/figures-peers.md").Text, "**", "")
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
		fmt.Sprint(math.Ceil(testkit.Must(strconv.ParseFloat(slowestRecovery, 64))), " 15"), // 15 s is the lease
		asynq("drain-json-10") + " 10 " + asynq("drain-json") + " 100",
		asynq("enqueue") + " 50",
		figure(`concurrency 10 \|[^|]*\| # `) + " " + lastCell("concurrency 10") + " 10", // Celery, then BullMQ
	} {
		if !hasRowWith(readme, want) {
			t.Errorf("by the pages of figures, a row of README.md should have the numbers %v", number.FindAllString(want, -1))
		}
	}
}

var number = regexp.MustCompile(`\d+(?:[.,]\d+)*`)

// hasRowWith reports whether a row of a table contains the numbers in want, one after the other. It ignores words.
func hasRowWith(page, want string) bool {
	numbers := func(text string) string { return " " + strings.Join(number.FindAllString(text, -1), " ") + " " }
	for row := range strings.Lines(page) {
		if strings.HasPrefix(row, "|") && strings.Contains(numbers(row), numbers(want)) {
			return true
		}
	}
	return false
}
