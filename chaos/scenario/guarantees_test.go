package scenario

import (
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

func TestEachGuaranteeHasAScenario(t *testing.T) {
	t.Parallel()
	_, rest, found := strings.Cut(manual.Read(t, "docs/concepts.md").Text, "| guarantee | exceptions | scenario |\n| --- | --- | --- |\n")
	if !found {
		t.Fatal("docs/concepts.md has no table of guarantees")
	}
	table, _, _ := strings.Cut(rest, "\n\n")
	for row := range strings.Lines(table) {
		for name := range strings.SplitSeq(strings.Split(row, "|")[3], ",") {
			name = strings.Trim(name, " `")
			if _, ok := Find(name); !ok && !strings.HasPrefix(name, "kelpie chaos app") { // that runs the user's own program
				t.Errorf("there is no scenario %s: %s", name, row)
			}
		}
	}
}
