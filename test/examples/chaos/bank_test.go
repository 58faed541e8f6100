package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/app"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// banks start the same handlers in each language. They are in testdata:
//
//	credit  adds a credit, and so is unsafe
//	look    does that unless there is one, which is unsafe only if attempts overlap
//	step    is look as the function of a once
//	locked  is look under a lock. It discards its job if the lock is taken
//	set     replaces the credits with one
//	single  is credit, defined with one attempt
var banks = map[string]string{
	"go":         "--node ./bank",
	"python":     "--worker 'python -m kelpie worker bank:app'",
	"typescript": "--worker 'node bank.mjs'",
}

// tenJobs returns lines for kelpie enqueue. The jobs pause for ms before a credit.
func tenJobs(kind string, ms int, fields string) (lines string) {
	for i := range 10 {
		lines += fmt.Sprintf(`{"id":"%s-%d","kind":%[1]q,"payload":{"ms":%[3]d}%s}`+"\n", kind, i, ms, fields)
	}
	return lines
}

// runBank enqueues all jobs at once in a chaos run, which must end with this exit code.
func runBank(t *testing.T, language, jobs, faults string, want int) app.Report {
	t.Helper()
	needClients(t)
	dir := t.TempDir()
	testkit.Check(t, os.CopyFS(dir, os.DirFS("testdata")))
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "jobs"), []byte(jobs), 0o600))
	linkModules(t, dir)
	if language == "go" {
		build(t, "go", "build", "-o", filepath.Join(dir, "bank"), "testdata/bank.go")
	}
	command := "kelpie chaos app --load 'kelpie enqueue --file jobs' --check 'sh check.sh' " + banks[language]
	return readReport(t, runIn(t, dir, command, faults, want))
}

func TestUnsafeHandlersFail(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ kind, jobs string }{
		"look and act after 5 ms":   {"look", tenJobs("look", 5, "")},
		"look and act after 200 ms": {"look", tenJobs("look", 200, "")},
		"look and act in a once":    {"step", tenJobs("step", 200, "")},
		"a delay of 15 minutes":     {"credit", tenJobs("set", 0, "") + tenJobs("credit", 0, `,"delay":"15m"`)},
	} {
		for language := range banks {
			t.Run(name+"/"+language, func(t *testing.T) {
				r := runBank(t, language, tt.jobs, "", 1)
				isDouble := func(line string) bool { return strings.HasPrefix(line, tt.kind) && !strings.HasSuffix(line, ":0") }
				if r.Check == nil || !slices.ContainsFunc(r.Check.Output, isDouble) || len(r.Why) != 1 {
					t.Errorf("FAIL because of %q, want only a double credit of kind %s", r.Why, tt.kind)
				}
			})
		}
	}
}

func TestAnOverlapHarmsNoSafeHandler(t *testing.T) {
	t.Parallel()
	jobs := tenJobs("locked", 200, `,"max_attempts":2`) + tenJobs("set", 0, `,"group":"g","order":"strict"`) +
		tenJobs("single", 5, "") + tenJobs("credit", 5, `,"max_attempts":1`) + tenJobs("unknown", 0, `,"delay":"15m"`)
	want := []app.Kind{
		{Kind: "credit", Jobs: 10}, {Kind: "locked", Jobs: 10, RanAgain: 10, Overlapped: 10},
		{Kind: "set", Jobs: 10, RanAgain: 10, Overlapped: 10}, {Kind: "single", Jobs: 10}, {Kind: "unknown", Jobs: 10},
	}
	for language := range banks {
		t.Run(language, func(t *testing.T) {
			if r := runBank(t, language, jobs, app.Repeat, 0); !slices.Equal(r.Kinds, want) {
				t.Errorf("kinds %+v, want %+v", r.Kinds, want)
			}
		})
	}
}
