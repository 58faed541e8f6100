package rediscluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// bug takes one protection away. In the code that it inserts, BUG is true if this bug is chosen.
type bug struct{ name, file, after, insert, test, says string }

var bugs = []bug{
	{"wait-anywhere", "slot.go", "args, at := cmd.Args(), 1\n", `if BUG && cmd.Name() == "wait" { return "cluster", true };`,
		"TestWaitAsks", "confirmed without a replica"},
	{"one-clock", "../store/cluster.go", "ClockOf(queue string) *ServerClock {", "if BUG { return &c.Clock }",
		"TestEachMaster", "the wrong clock"},
	{"due-by-one-clock", "../store/sweep.go", "now; c.Cluster != nil", " && !BUG",
		"TestEachMaster", "wrong due time"},
	{"no-reconciliation", "../../node/reconcile.go", "checkReconnected() {", "if BUG { return }",
		"TestAFailover", "the job runs again"},
	{"redirect-is-final", "client.go", "err := u.keyed.Err()\n\tif !isAnswer(err)", " || BUG",
		"TestRedirects", "enqueue while the slot moves"},
	{"cluster-down-is-final", "client.go", `case "CLUSTERDOWN":`, "if BUG { return false }",
		"TestRedirects", "is not busy"},
	{"one-lease", "../../node/heartbeat.go", "uncertain && s.node.redis.isCluster()", " && !BUG",
		"TestHandlersGoOn", "a healthy master was cancelled"},
	{"any-cluster", "refresh.go", "if t.ids == nil", " || BUG",
		"TestAClientStays", "in the other one"},
	{"waits-for-each-master", "topology.go", "suspect(m *master) {", "if BUG { return }",
		"TestTheSweeperGoesOn", "one after the other"},
}

// One build has all bugs, and a variable chooses one for each run.
func TestPlantedBugsAreFound(t *testing.T) {
	dir, texts, overlay := t.TempDir(), map[string]string{}, map[string]string{}
	for _, b := range bugs {
		if texts[b.file] == "" {
			texts[b.file] = strings.Replace(string(must(os.ReadFile(b.file))), "import (", `import (planted "os"`, 1)
		}
		if strings.Count(texts[b.file], b.after) != 1 {
			t.Fatalf("bug %s no longer fits %s", b.name, b.file)
		}
		chosen := fmt.Sprintf(`(planted.Getenv("BUG") == %q)`, b.name)
		texts[b.file] = strings.Replace(texts[b.file], b.after, b.after+strings.ReplaceAll(b.insert, "BUG", chosen), 1)
	}
	if testing.Short() {
		return // the rest builds the tests again
	}
	write := func(name string, content []byte) string {
		return must(filepath.Join(dir, name), os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	for file, text := range texts {
		overlay[file] = write(filepath.Base(file), []byte(text))
	}
	list, tests := write("overlay.json", must(json.Marshal(map[string]any{"Replace": overlay}))), filepath.Join(dir, "tests")
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-overlay", list, "-o", tests).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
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
