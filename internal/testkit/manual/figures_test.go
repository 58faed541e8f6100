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
	// figure returns the number that stands in place of # in a pattern.
	figure := func(pattern string) float64 {
		m := regexp.MustCompile(strings.Replace(pattern, "#", `([\d.]+)`, 1)).FindStringSubmatch(pages)
		if m == nil {
			t.Fatalf("the pages of figures have nothing like %q", pattern)
		}
		return testkit.Must(strconv.ParseFloat(m[1], 64))
	}
	asynq := func(measure string) float64 { return figure("`" + measure + "` .* # × asynq") }
	celery := func(row string) float64 { return figure(row + ` \|[^|]*\| # `) }
	bullMQ := func(row string) float64 { return figure(row + ` \|.* # \|\n`) }

	readme := Read(t, "README.md").Text
	for _, want := range []string{
		fmt.Sprintf("run again | within %g s", math.Ceil(figure(`ran again within \S+ to # s`))),
		fmt.Sprintf("| %g to %g times as fast as asynq", asynq("drain-json-10"), asynq("drain-json")),
		fmt.Sprintf("| %g times as fast as asynq with 50 callers, and %g times with one", asynq("enqueue"), asynq("enqueue-single")),
		fmt.Sprintf("| %g times Celery and %g times BullMQ", celery("concurrency 10"), bullMQ("concurrency 10")),
		fmt.Sprintf("from Node.js | %g times as fast", bullMQ("enqueue, one caller")),
		fmt.Sprintf("arrives alone | %.1f times as much", figure(" # µs of CPU against")/figure("µs of CPU against # ")),
	} {
		if !strings.Contains(readme, want) {
			t.Errorf("by the pages of figures, README.md should say %q", want)
		}
	}
}
