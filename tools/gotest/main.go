// Gotest wraps "go test" for this repository's test runs, so that a developer need not search a long log for the
// failures. It passes its arguments on, and its last lines name each failed test with the command that repeats it.
//
// Before that summary, it runs up to ten failed tests once more, each alone. A test that passes then is reported as
// FLAKY, and any other as FAILED. Both fail the run.
//
// .ci/test.sh starts it, and these environment variables control it:
//
//	GOTEST_STALLS  a seed; if set, it freezes the tests and their Redis servers at random
//	GOTEST_REPEAT  the command that repeats a test, with the placeholders {test} and {package}
//	GOTEST_STRICT  if set, a skipped test is a failure unless package testkit has skipped it
//	GOTEST_RAN     a file to which it appends "PACKAGE TEST" for each test that ran or does not apply
package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func main() {
	r := &report{
		out: os.Stdout, ran: io.Discard, verbose: slices.Contains(os.Args, "-v"), strict: os.Getenv("GOTEST_STRICT") != "",
		repeat: cmp.Or(os.Getenv("GOTEST_REPEAT"), "go test -run {test} {package}"),
	}
	var err error
	if path := os.Getenv("GOTEST_RAN"); path != "" {
		r.ran, err = os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	}
	if seed := os.Getenv("GOTEST_STALLS"); seed != "" {
		r.disturb = func(pid int) (stop func()) { return stallAtRandom(pid, seed, r.out) }
	}
	if err == nil {
		err = run(r, os.Args[1:])
	}
	if len(r.failures) > 0 {
		os.Exit(1)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "go test:", err)
		os.Exit(1)
	}
}

func run(r *report, args []string) error {
	err := r.goTest(args)
	r.repeatFailures(args)
	r.summarize()
	if err == nil && r.passed == 0 {
		return fmt.Errorf("no test has run\n%s", r.lastSkip)
	}
	return err
}

// goTest runs "go test" once, and reads its events.
func (r *report) goTest(args []string) error {
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	if slices.Contains(args, "-short") {
		marks, err := os.MkdirTemp("", "kelpie-patient-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(marks)
		cmd.Env = append(os.Environ(), testkit.PatientEnv+"="+marks)
	}
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	if r.disturb != nil {
		defer r.disturb(cmd.Process.Pid)()
	}
	return errors.Join(r.read(events), cmd.Wait())
}
