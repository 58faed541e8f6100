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
		fmt.Sprint(math.Ceil(testkit.Must(strconv.ParseFloat(slowestRecovery, 64))), " 15"), // the second is the lease
		asynq("drain-json-10") + " 10 " + asynq("drain-json") + " 100",
		asynq("enqueue") + " 50",
		asynq("enqueue-single"),
		figure(`concurrency 10 \|[^|]*\| # `) + " " + lastCell("concurrency 10"),
		lastCell("enqueue, one caller"),
		figure(" # times as much CPU"),
	} {
		if !hasRowWith(readme, want) {
			t.Errorf("by the pages of figures, a row of README.md should have the numbers %v", number.FindAllString(want, -1))
		}
	}
	table := regexp.MustCompile(`\| NATS .*\n.*\n((?:\|.*\n)+)`).FindStringSubmatch(readme)
	if table == nil {
		t.Fatal("README.md has no table with NATS")
	}
	for row := range strings.Lines(table[1]) {
		if _, values, _ := strings.Cut(row, " | "); !hasRowWith(pages, values) {
			t.Errorf("the pages of figures do not have the numbers of this row of README.md: %s", row)
		}
	}
}

var number = regexp.MustCompile(`\d+(?:[.,]\d+)*`)

// hasRowWith reports that a row of a table has the numbers of want, one after the other. Words do not count.
func hasRowWith(page, want string) bool {
	numbers := func(text string) string { return " " + strings.Join(number.FindAllString(text, -1), " ") + " " }
	for row := range strings.Lines(page) {
		if strings.HasPrefix(row, "|") && strings.Contains(numbers(row), numbers(want)) {
			return true
		}
	}
	return false
}
