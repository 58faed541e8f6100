package features

import (
	"bytes"
	"os/exec"
	"regexp"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const flowlook = "internal/store/lua/flowlook.lua"

// bugs take one protection away each. finding is what the model must say.
var bugs = []struct {
	name, finding string
	edits         []testkit.Edit
}{
	{"a cancelled flow keeps its dead jobs", "its flow is cancelled|of a cancelled flow blocks", []testkit.Edit{
		{File: flowlook, Old: "place == dead and (cancelling or match(flags, 's'))", New: "place == dead and match(flags, 's')"},
		{File: "internal/store/jobstore/retry.go", Old: "HandOver(ctx, r.queue, ids, ", New: "HandOver(ctx, r.queue, nil, "}}},
	{"a retry of a flow deletes its dead head", `overtakes job \d+ \(flow\S+, , `, []testkit.Edit{
		{File: flowlook, Old: "if place == dead and string.find(options(body), OPT_STRICT, 1, true) then", New: "if false then"},
		{File: "internal/store/lua/lanes.lua", Old: "if is_flow_head(g.name, g.head) then", New: "if false then"}}},
	{"a cancel of many jobs begins at the front", "behind the gap", []testkit.Edit{
		{File: "queue/bulkrun.go", Old: "case strict:", New: "case strict && false:"}}},
	{"the overview misses stuck jobs", "the overview is silent", []testkit.Edit{
		{File: "internal/ops/overview/table.go", Old: "exceptLines(j.stuckProblems(j.found))", New: "nil"},
		// The rule for a queue that stands still would otherwise report these jobs instead.
		{File: "internal/ops/overview/table.go", Old: "eachQueue((*judgement).stalled)", New: "eachQueue()"}}},
	{"an edit moves the job of a flow", "leaves its queue", []testkit.Edit{
		{File: "internal/store/lua/edit.lua", Old: "(moves or renames or payload_of", New: "(renames or payload_of"}}},
	{"a bad row holds nothing back", "which was sent before it", []testkit.Edit{
		{File: "queue/outbox/holds.go", Old: "h.blocked[key] = r.key.seq", New: "_ = key"}}},
}

func TestTheMixedModelFindsPlantedBugs(t *testing.T) {
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			files, err := testkit.Apply("../..", b.edits...)
			if testkit.Check(t, err); testing.Short() {
				return // the bug fits the code
			}
			search := exec.CommandContext(t.Context(), testkit.BuildTests(t, files), "-test.run", "Rules", "-test.v", "-seeds", "300", "-until", b.finding)
			out, _ := search.CombinedOutput()
			finding := regexp.MustCompile(".*(" + b.finding + ").*").Find(out)
			if finding == nil {
				t.Fatalf("no seed finds it:\n%s", out)
			}
			t.Logf("seed %d: %s", bytes.Count(out, []byte("=== RUN"))-1, finding)
		})
	}
}
