// Gotest runs "go test" with its arguments. Its last lines name each failed test and the command
// that repeats it. .ci/test.sh starts it, and these variables control it:
//
//	GOTEST_REPEAT  that command, with {test} and {package} in it
//	GOTEST_STRICT  if set, a skip is a failure unless it comes from package testkit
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
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = errors.Join(r.read(events), cmd.Wait())
	r.summarize()
	if err == nil && r.passed == 0 {
		return fmt.Errorf("no test has run\n%s", r.lastSkip)
	}
	return err
}
