package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const (
	mostRepeats    = 10  // bounds the time that a change costs if it breaks many tests
	longestSeconds = 300 // of a test that is repeated. Those of planted bugs and of hosts can take an hour
)

// repeatFailures runs each failed test once more, alone and undisturbed. args are those of the first run.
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

// argsFor replaces the list of packages in args, and selects the test of f. The flags keep their
// places, since those that a test defines must follow the package.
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
