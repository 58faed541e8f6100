package rediscluster_test

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// bug takes one protection away. In the code that it inserts, BUG is true if this bug is chosen.
type bug struct{ name, file, after, insert, test, says string }

var bugs = []bug{
	{"wait-anywhere", "slot.go", "args, at := cmd.Args(), 1\n", `if BUG && cmd.Name() == "wait" { return "cluster", true };`,
		"TestWaitAsks", "confirmed without a replica"},
	{"one-clock", "../../store/rediscluster.go", "ClockOf(queue string) *ServerClock {", "if BUG { return &c.Clock }",
		"TestEachMaster", "the wrong clock"},
	{"due-by-one-clock", "../../store/sweepstore/sweep.go", "= now\n\t\tif c.Cluster != nil", " && !BUG",
		"TestEachMaster", "wrong due time"},
	{"no-reconciliation", "../../../node/internal/session/reconcile.go", "checkReconnected() {", "if BUG { return }",
		"TestAFailover", "the job runs again"},
	{"redirect-is-final", "client.go", "err := u.keyed.Err()\n\tif !isAnswer(err)", " || BUG",
		"TestRedirects", "enqueue while the slot moves"},
	{"cluster-down-is-final", "client.go", `case "CLUSTERDOWN":`, "if BUG { return false }",
		"TestRedirects", "is not busy"},
	{"one-lease", "../../../node/internal/session/heartbeat.go", "uncertain && s.env.Redis.IsCluster()", " && !BUG",
		"TestHandlersGoOn", "a healthy master was cancelled"},
	{"any-cluster", "refresh.go", "if t.ids == nil", " || BUG",
		"TestAClientStays", "in the other one"},
	{"waits-for-each-master", "topology.go", "suspect(m *master) {", "if BUG { return }",
		"TestTheSweeperGoesOn", "one after the other"},
}

// One build has all bugs, and a variable chooses one for each run.
func TestPlantedBugsAreFound(t *testing.T) {
	var edits []testkit.Edit
	for _, b := range bugs {
		if imports := (testkit.Edit{File: b.file, Old: "import (", New: `import (planted "os"`}); !slices.Contains(edits, imports) {
			edits = append(edits, imports)
		}
		chosen := fmt.Sprintf(`(planted.Getenv("BUG") == %q)`, b.name)
		edits = append(edits, testkit.Edit{File: b.file, Old: b.after, New: b.after + strings.ReplaceAll(b.insert, "BUG", chosen)})
	}
	files := must(testkit.Apply(".", edits...))
	if testing.Short() {
		return // the rest builds the tests again
	}
	tests := testkit.BuildTests(t, files)
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			t.Parallel()
			run := exec.Command(tests, "-test.v", "-test.run", b.test)
			run.Env = append(os.Environ(), "BUG="+b.name)
			if out, _ := run.CombinedOutput(); strings.Contains(string(out), "--- SKIP") {
				t.Skip(string(out))
			} else if !strings.Contains(string(out), b.says) {
				t.Errorf("not found:\n%s", out)
			}
		})
	}
}
