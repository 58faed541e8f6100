// Package conformance tests the clients for Python and TypeScript against real nodes and a real
// Redis. README.md describes the drivers through which it uses them.
//
// Each test has its own queue, proxy and drivers. Tests that harm no node share one cluster.
// By default the drivers get long leases and time-outs, so that a slow machine causes no failure.
// A test shortens only the time that it is about.
package conformance

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

const (
	patience = 90 * time.Second // for an event that must come

	// pause is how long a test watches for an event that must not come. On a slow machine it can
	// miss a fault, but it never reports a false one.
	pause = 700 * time.Millisecond
)

// language is one way to run a driver.
type language struct {
	name     string
	variable string // names the installed package
	file     string
}

var languages = []language{
	{"threads", "KELPIE_TEST_PYTHON", "driver.py"},
	{"asyncio", "KELPIE_TEST_PYTHON", "driver.py"},
	{"typescript", "KELPIE_TEST_TYPESCRIPT", "driver.mjs"},
}

func (l language) isPython() bool    { return l.file == "driver.py" }
func (l language) isNode() bool      { return !l.isPython() }
func (l language) hasLoop() bool     { return l.name != "threads" } // all its handlers share one event loop
func (l language) isInstalled() bool { return os.Getenv(l.variable) != "" }

// suite has the processes and files that all tests share.
var suite *process.Group

func TestMain(m *testing.M) {
	if !slices.ContainsFunc(languages, language.isInstalled) {
		fmt.Println("testing: warning: no tests to run") // go test shows that beside its "ok"
		fmt.Println("no client is installed: run make test-clients")
		return
	}
	// The tests mostly wait, so the number of cores is too low a default.
	err := flag.Set("test.parallel", "12")
	if err == nil {
		suite, err = process.Open(process.Options{Name: "kelpie-conformance"})
	}
	if err == nil {
		m.Run()
		err = suite.Close()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

var kelpieBinary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("KELPIE_TEST_BINARY"); path != "" {
		return filepath.Abs(path)
	}
	path := filepath.Join(suite.Dir(), "kelpie")
	if out, err := exec.Command("go", "build", "-o", path, "github.com/kelpiehq/kelpie/cmd/kelpie").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build kelpie: %w: %s", err, out)
	}
	return path, nil
})

// installed returns the languages that can be tested.
func installed() (some []language) {
	for _, l := range languages {
		if l.isInstalled() {
			some = append(some, l)
		}
	}
	return some
}

// each runs a test for each language, on the shared cluster.
func each(t *testing.T, test func(*site)) { eachOn(t, sharedCluster, test) }

// eachOn runs a test for each language, on the cluster that open returns.
func eachOn(t *testing.T, open func(*testing.T) *cluster, test func(*site)) {
	t.Parallel()
	runEach(t, languages, open, test)
}

// eachOf is each for the languages to which a test applies.
func eachOf(t *testing.T, applies func(language) bool, test func(*site)) {
	t.Parallel()
	runEach(t, slices.DeleteFunc(slices.Clone(languages), func(l language) bool { return !applies(l) }), sharedCluster, test)
}

func runEach(t *testing.T, some []language, open func(*testing.T) *cluster, test func(*site)) {
	for _, l := range some {
		t.Run(l.name, func(t *testing.T) {
			if !l.isInstalled() {
				t.Skipf("%s is not set: run make test-clients", l.variable)
			}
			t.Parallel()
			test(newSite(t, open(t), l))
		})
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually asks until the answer is yes.
func eventually(t *testing.T, what string, yes func() bool) {
	t.Helper()
	testkit.Within(t, patience, what, yes)
}

func driverSource(l language) ([]byte, error) {
	return os.ReadFile(filepath.Join(cmp.Or(os.Getenv("KELPIE_TEST_DRIVERS"), "."), l.file))
}
