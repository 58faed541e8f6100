package structure

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// checkout is a repository with the real .ci/run and parts of the test's own.
type checkout struct {
	*testing.T
	dir string
}

func newCheckout(t *testing.T, parts string) checkout {
	t.Parallel()
	c := checkout{t, t.TempDir()}
	c.write(".ci/run", document(t, ".ci/run"))
	c.write(".ci/parts.sh", "owners='. a'\npart_tools() { :; }\n"+parts)
	c.write(".gitignore", ".cache\n")
	c.run("git init -q", true)
	return c
}

func (c checkout) write(name, text string) {
	path := filepath.Join(c.dir, name)
	testkit.Check(c, os.MkdirAll(filepath.Dir(path), 0o700))
	testkit.Check(c, os.WriteFile(path, []byte(text), 0o600))
}

// run checks the exit code of a command, and that its output has these texts.
func (c checkout) run(command string, passes bool, texts ...string) {
	c.Helper()
	cmd := exec.Command("sh", "-c", command)
	cmd.Dir, cmd.Env = c.dir, []string{"PATH=" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	if passes != (err == nil) {
		c.Errorf("%s: %v\n%s", command, err, out)
	}
	for _, want := range texts {
		if !strings.Contains(string(out), want) {
			c.Errorf("%s does not say %q:\n%s", command, want, out)
		}
	}
}

func TestTheGateGoesOnAfterAFailureAndNamesEach(t *testing.T) {
	c := newCheckout(t, `suites='gate lint b c'
		part_lint() { echo 'x.py:1:8: unused import'; echo noise; false; true; }
		part_b() { echo 'b runs'; }
		part_c() { printf 'noise\nFAILED ./x TestX\n  repeat: this\n'; false; }`)
	for range 2 { // the gate keeps no progress
		c.run("bash .ci/run", false, "b runs", `
lint has failed. Repeat it with: .ci/run lint
  x.py:1:8: unused import
c has failed. Repeat it with: .ci/run c
  FAILED ./x TestX
    repeat: this
`)
	}
	c.run("bash .ci/run b", true, "All parts have passed")
	c.run("bash .ci/run d", false, `there is no suite or part "d"`)
}

func TestASuiteGoesOnWhereItWasStopped(t *testing.T) {
	c := newCheckout(t, `suites='long a b
		first c'
		part_c() { :; }
		part_a() { echo 'a runs'; }
		part_b() { echo 'b runs'; [ -z "${STOP:-}" ] || kill -9 $$; }`)
	c.run("STOP=1 bash .ci/run first long", false, "a runs")
	c.run("bash .ci/run first long", true, "c has passed before", "a has passed before", "b runs")

	c.run("STOP=1 bash .ci/run long", false, "a runs") // a suite that has passed starts anew
	c.write("new.go", "package new")
	c.run("bash .ci/run long", true, "a runs") // and so does one with other files
}

func TestAPartFailsIfItLeavesOutATestThatItOwns(t *testing.T) {
	c := newCheckout(t, `suites='long a'
		part_a() { echo './x TestOld' >>"$GOTEST_RAN"; }`)
	c.write("x/old_test.go", "func TestMain(m *testing.M) {}\nfunc TestOld(t *testing.T) {}\n")
	c.run("bash .ci/run long", true)
	c.write("x/y/new_test.go", "func TestNew(t *testing.T) {}\n")
	c.run("bash .ci/run long", false, "FAILED ./x/y TestNew (did not run)")
}

func TestAPartThatJudgesTimeRefusesABusyMachine(t *testing.T) {
	c := newCheckout(t, `suites='long a b' timed=b idle_within=1 ticks=0
		head() { echo "cpu $((ticks += BUSY)) 0 0 0 0 0 0 0"; } # in place of /proc/stat
		part_a() { echo 'a runs'; }
		part_b() { echo 'b runs'; }`)
	c.run("BUSY=100 bash .ci/run a b", false, "a runs", "b has not started: it judges time, and other programs use 100 % of a core")
	c.run("BUSY=10 bash .ci/run b", true, "b runs", " load ")
}

func TestTheFirstWordOfSuitesRunsAllTheirParts(t *testing.T) {
	c := newCheckout(t, `suites='deploy-one a
		deploy-two b
		deployment c' single=d
		part_a() { echo 'a runs'; }
		part_b() { echo 'b runs'; }
		part_c() { false; }
		part_d() { false; }`)
	c.run("bash .ci/run deploy", true, "a runs", "b runs")
	c.run("bash .ci/run d", false, "d has failed")
	c.run("bash .ci/run dep", false, `there is no suite or part "dep"`)
}

func TestOnlyAPartThatNeedsRootRunsMakeAsRoot(t *testing.T) {
	c := newCheckout(t, `suites='long hosts-a b' needs='root hosts-.*'
		as_root() { [ -n "${SUDO:-}" ]; }
		make() { echo "$1 as the user"; }
		make_as_root() { echo "$1 as root"; }
		part_hosts-a() { make a; }
		part_b() { make b; }`)
	c.run("SUDO=1 bash .ci/run long", true, "a as root", "b as the user")
	c.run("bash .ci/run long", false, "hosts-a has not started: it needs root", "b as the user")
	c.run("bash .ci/run list", true, "(needs root)")
}
