package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// "go test -json" emits the events of all packages and parallel tests interleaved. The type report reads that
// stream, and holds back the output of each test until the test has ended. It then prints the output only if the
// test failed. It also recognises failures that belong to no single test, such as a build error, a panic or a
// timeout, so that the summary names every reason why the run failed.

const module = "github.com/kelpiehq/kelpie"

// folder returns the path of a package from the top of the repository, such as ./queue.
func folder(pkg string) string { return strings.Replace(pkg, module, ".", 1) }

// event is a line of "go test -json".
type event struct {
	Action, Package, Test, Output, FailedBuild string
	Elapsed                                    float64 // seconds
}

// failure describes a failed test, or a failed package if test is "".
type failure struct {
	pkg, test, why string
	seconds        float64 // how long the test ran
	isFlaky        bool    // the test passed when it was repeated alone
}

type report struct {
	out, ran        io.Writer
	repeat          string
	verbose, strict bool
	disturb         func(pid int) (stop func()) // freezes processes while "go test" runs; may be nil

	// running holds the output so far, by package and test. The test "" is the package itself.
	running map[string]map[string][]byte

	// afterLastTest holds, by package, what was printed behind the verdict of the test that has ended last. Go counts
	// that as output of this test, even if it is the panic or the time-out of a test that ran beside it.
	afterLastTest map[string]string

	passed, skipped int
	lastSkip        string // the output of the last test that was skipped
	failures        []failure
	hasPassed       map[string]bool // by the name of a test
}

func (r *report) read(events io.Reader) error {
	r.running = map[string]map[string][]byte{}
	r.afterLastTest = map[string]string{}
	r.hasPassed = map[string]bool{}
	lines := bufio.NewScanner(events)
	lines.Buffer(nil, 1<<30)
	for lines.Scan() {
		var e event
		if json.Unmarshal(lines.Bytes(), &e) != nil {
			fmt.Fprintln(r.out, lines.Text())
			continue
		}
		e.Package = folder(e.Package)
		r.handle(e)
	}
	return lines.Err()
}

func (r *report) handle(e event) {
	if r.running[e.Package] == nil {
		r.running[e.Package] = map[string][]byte{}
	}
	tests := r.running[e.Package]
	if r.verbose || e.Action == "build-output" {
		fmt.Fprint(r.out, e.Output)
	}
	switch e.Action {
	case "run":
		tests[e.Test] = nil
	case "output":
		if !strings.HasPrefix(e.Output, "=== ") && e.Output != "PASS\n" {
			tests[e.Test] = append(tests[e.Test], e.Output...)
		}
	case "pass", "fail", "skip":
		output := string(tests[e.Test])
		delete(tests, e.Test)
		if e.Test == "" {
			r.endPackage(e, output)
		} else {
			r.endTest(e, output)
		}
	}
}

// verdictLine matches the line that ends a test whose output is usually not shown.
var verdictLine = regexp.MustCompile(`--- (PASS|SKIP): .*\n`)

func (r *report) endTest(e event, output string) {
	if e.Action == "skip" {
		r.lastSkip = output
	}
	r.afterLastTest[e.Package] = ""
	if at := verdictLine.FindStringIndex(output); at != nil {
		r.afterLastTest[e.Package] = output[at[1]:]
	}
	ran := true
	switch {
	case e.Action == "pass":
		r.passed++
		r.hasPassed[e.Test] = true
	case e.Action == "fail":
		r.show(output)
		r.fail(e, "")
	case strings.Contains(output, ": "+testkit.NotApplicableReason):
		r.skipped++
	case strings.Contains(output, ": "+testkit.SlowReason) || !r.strict:
		r.skipped++
		ran = false
	default:
		r.show(output)
		r.fail(e, "(skipped)")
	}
	if ran && !strings.Contains(e.Test, "/") {
		fmt.Fprintln(r.ran, e.Package, e.Test)
	}
}

func (r *report) endPackage(e event, output string) {
	if e.FailedBuild != "" {
		broken, _, _ := strings.Cut(e.FailedBuild, " ") // the broken package may be one that this package imports
		r.fail(event{Package: folder(strings.TrimSuffix(broken, "_test"))}, "(cannot be built)")
	} else if e.Action == "fail" {
		// A panic or a time-out follows the last test that has ended, or is in the output of a test that has not.
		r.show(r.afterLastTest[e.Package])
		unfinished := r.running[e.Package]
		for _, test := range slices.Sorted(maps.Keys(unfinished)) {
			r.show(string(unfinished[test]))
		}
		if len(unfinished) > 0 {
			r.failures = append(r.failures, failure{pkg: e.Package, why: "(a crash or a time-out)"})
		}
		r.fail(e, "(outside of its tests, as by a leak)")
	}
	r.show(output)
}

func (r *report) show(output string) {
	if !r.verbose {
		fmt.Fprint(r.out, output)
	}
}

// fail records a failure, unless a subtest of this test, or a test of this package, is already recorded and
// explains it.
func (r *report) fail(e event, why string) {
	inside := func(f failure) bool {
		return f.pkg == e.Package && (e.Test == "" || strings.HasPrefix(f.test+"/", e.Test+"/"))
	}
	if !slices.ContainsFunc(r.failures, inside) {
		r.failures = append(r.failures, failure{pkg: e.Package, test: e.Test, why: why, seconds: e.Elapsed})
	}
}

func (r *report) summarize() {
	fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", r.passed, len(r.failures), r.skipped)
	for _, f := range r.failures {
		pattern := "."
		if f.test != "" {
			pattern = "'" + strings.ReplaceAll(testkit.Pattern(f.test), "'", ".") + "'"
		}
		verdict := "FAILED"
		if f.isFlaky {
			verdict = "FLAKY"
		}
		fmt.Fprintln(r.out, verdict, f.pkg, strings.TrimSpace(f.test+" "+f.why))
		fmt.Fprintln(r.out, "  repeat:", strings.NewReplacer("{test}", pattern, "{package}", f.pkg).Replace(r.repeat))
	}
}
