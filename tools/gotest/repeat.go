package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// A test that fails in a full run is either broken, or was only disturbed by the tests that ran beside it. The two
// need different fixes. So gotest runs each failed test once more, alone, and reports it as FLAKY if it then
// passes. Repeats take time, so it repeats at most ten tests, and none that ran for more than five minutes.

const (
	mostRepeats    = 10  // limits the time that is lost if a change breaks many tests
	longestSeconds = 300 // a longer test is not repeated; some tests can take an hour
)

// repeatFailures runs the failed tests once more, within the two limits above, each alone and without the freezes
// of GOTEST_STALLS. args are the arguments of the first run.
func (r *report) repeatFailures(args []string) {
	repeats := 0
	for i := range r.failures {
		f := &r.failures[i]
		if f.why != "" { // a skip, or a whole package
			continue
		}
		if repeats == mostRepeats || f.seconds > longestSeconds {
			f.why = "(not repeated)"
			continue
		}
		repeats++
		fmt.Fprintln(r.out, "Repeating", f.pkg, f.test, "alone.")
		alone := &report{out: io.Discard, ran: io.Discard}
		if err := alone.goTest(argsFor(*f, args)); err == nil && alone.hasPassed[f.test] {
			f.isFlaky, f.why = true, "(it passes alone)"
		}
	}
}

// argsFor returns the arguments that run only the test of f. It replaces the list of packages in args by the
// package of f. The flags stay where they are, because flags that a test defines must come after the package.
func argsFor(f failure, args []string) []string {
	from := max(slices.IndexFunc(args, isPackage), 0)
	to := from
	for to < len(args) && isPackage(args[to]) {
		to++
	}
	pkg := module + strings.TrimPrefix(f.pkg, ".")
	return slices.Concat(args[:from], []string{pkg}, args[to:], []string{"-count=1", "-run=" + testkit.Pattern(f.test)})
}

func isPackage(arg string) bool {
	return strings.HasPrefix(arg, "./") || strings.HasPrefix(arg, module)
}
