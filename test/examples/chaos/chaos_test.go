// Package chaos runs kelpie chaos app on the examples, and on twins of them with planted bugs.
// ".ci/run own-apps" installs what that needs. KELPIE_TEST_SEED is the seed.
package chaos

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/app"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// prepare copies and builds an example. It returns the folder, and the command of its README.
func prepare(t *testing.T, w twin) (dir, command string) {
	t.Helper()
	needClients(t)
	dir = w.write(t)
	switch w.example {
	case "shop": // the module of this folder provides the imports of files that are named one by one
		build(t, "go", append([]string{"build", "-o", filepath.Join(dir, "shop")}, testkit.Must(filepath.Glob(dir+"/*.go"))...)...)
	case "typescript":
		build(t, filepath.Join(linkModules(t, dir), ".bin", "tsc"), "--project", dir)
	}
	readme := testkit.Must(os.ReadFile(filepath.Join(dir, "README.md")))
	command = string(regexp.MustCompile(`(?m)^.*kelpie chaos app (.*\\\n)*.*$`).Find(readme))
	if command == "" {
		t.Fatal("the README has no command kelpie chaos app")
	}
	return dir, command
}

// needClients skips the test without them, and else makes it parallel.
func needClients(t *testing.T) {
	t.Helper()
	if os.Getenv("KELPIE_TEST_TYPESCRIPT") == "" {
		t.Skip("needs the installed clients: run .ci/run own-apps")
	}
	t.Parallel()
}

// linkModules gives a folder the installed node_modules, and returns their path.
func linkModules(t *testing.T, dir string) string {
	t.Helper()
	modules := filepath.Join(os.Getenv("KELPIE_TEST_TYPESCRIPT"), "node_modules")
	testkit.Check(t, os.Symlink(modules, filepath.Join(dir, "node_modules")))
	return modules
}

func build(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// run does a chaos run, which must end within two minutes with this exit code. It returns the report's folder.
func run(t *testing.T, w twin, want int) string {
	t.Helper()
	dir, command := prepare(t, w)
	return runIn(t, dir, command, w.faults, want)
}

// runIn is run for a folder that is ready.
func runIn(t *testing.T, dir, command, faults string, want int) string {
	t.Helper()
	command += " --start-timeout 1m --report report --seed " + cmp.Or(os.Getenv("KELPIE_TEST_SEED"), "1")
	if faults != "" {
		command += " --faults " + faults
	}
	testkit.Check(t, os.Symlink(os.Getenv("KELPIE_TEST_BINARY"), filepath.Join(dir, "kelpie")))
	cmd := exec.Command("sh", "-c", command)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), fmt.Sprintf("PATH=%s:%s:%s", dir, filepath.Dir(os.Getenv("KELPIE_TEST_PYTHON")), os.Getenv("PATH")))
	began := time.Now()
	out, err := cmd.CombinedOutput()
	took := time.Since(began).Round(time.Second)
	t.Logf("%s\n%s\ntook %v", command, out, took)
	if cmd.ProcessState.ExitCode() != want {
		t.Fatalf("the run ended with %v, want the exit code %d", err, want)
	}
	if took > 2*time.Minute {
		t.Error("the run took over two minutes")
	}
	return filepath.Join(dir, "report")
}

func readReport(t *testing.T, dir string) (r app.Report) {
	t.Helper()
	testkit.Check(t, json.Unmarshal(testkit.Must(os.ReadFile(filepath.Join(dir, "report.json"))), &r))
	return r
}

func TestTheExamplesPass(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"shop", "python", "typescript"} {
		t.Run(name, func(t *testing.T) {
			if r := readReport(t, run(t, twin{example: name}, 0)); r.Verdict != "PASS" || len(r.Faults) == 0 || len(r.RanAgain) < 60 {
				t.Errorf("%s after %d faults and %d jobs that ran again", r.Verdict, len(r.Faults), len(r.RanAgain))
			}
		})
	}
}

func TestTheTwinsFail(t *testing.T) {
	t.Parallel()
	for _, w := range twins {
		t.Run(w.name, func(t *testing.T) {
			dir := run(t, w, 1)
			r := readReport(t, dir)
			found := regexp.MustCompile(w.finding).FindStringSubmatch(strings.Join(r.Why, "\n"))
			if r.Verdict != "FAIL" || found == nil {
				t.Fatalf("%s because of %q, want FAIL with %q", r.Verdict, r.Why, w.finding)
			}
			id, cause := w.job+found[1], cmp.Or(w.faults, app.Repeat)
			t.Logf("the check has %d findings", len(r.Check.Output))
			if !slices.ContainsFunc(r.RanAgain, func(j app.Job) bool { return j.ID == id && slices.Contains(j.Causes, cause) }) {
				t.Errorf("the report lacks the job %s with the cause %s: %v", id, cause, r.RanAgain)
			}
			if !regexp.MustCompile(`\b` + id + `\b`).Match(testkit.Must(os.ReadFile(filepath.Join(dir, "report.html")))) {
				t.Errorf("the page does not name the job %s", id)
			}
		})
	}
}
