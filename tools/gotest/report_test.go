package main

import (
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const samples = "./tools/gotest/testdata/"

// runSamples returns the output and the list of the tests that ran.
func runSamples(t *testing.T, strict bool, args ...string) (out, ran string) {
	testkit.Slow(t)
	t.Chdir("../..")
	var printed, listed strings.Builder
	r := &report{out: &printed, ran: &listed, strict: strict, repeat: "go test -v -run {test} {package}"}
	if err := run(r, append([]string{"-short", "-count=1"}, args...)); err == nil {
		t.Error("go test has passed")
	} else {
		printed.WriteString("# " + err.Error())
	}
	return printed.String(), listed.String()
}

func TestOneRunNamesEachFailure(t *testing.T) {
	out, _ := runSamples(t, true, samples+"sample", samples+"broken", samples+"crash")
	for _, want := range []string{
		"2 passed, 4 failed, 2 skipped\n",
		"1 is not 2", "FAILED " + samples + "sample TestFails/Ada's_(case)\n",
		"needs jq", "FAILED " + samples + "sample TestLacks (skipped)\n",
		"undefined: missing", "FAILED " + samples + "broken (cannot be built)\n",
		"panic: out of order", "FAILED " + samples + "crash (a crash or a time-out)\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in:\n%s", want, out)
		}
	}
	if strings.Contains(out, "all is well") {
		t.Errorf("it shows the log of a test that has passed:\n%s", out)
	}
}

func TestATimeOutIsShownBehindATestThatHasPassed(t *testing.T) {
	out, _ := runSamples(t, false, "-timeout=2s", "-parallel=2", samples+"hang")
	for _, want := range []string{"panic: test timed out", "TestHangs", "FAILED " + samples + "hang (a crash or a time-out)\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in:\n%s", want, out)
		}
	}
}

func TestThePrintedCommandRepeatsOnlyTheFailure(t *testing.T) {
	out, _ := runSamples(t, false, samples+"sample")
	_, command, _ := strings.Cut(out, "repeat:")
	again, _ := exec.Command("sh", "-c", command).CombinedOutput()
	if text := string(again); !strings.Contains(text, "1 is not 2") || strings.Contains(text, "--- PASS") {
		t.Errorf("%s prints:\n%s", command, text)
	}
}

func TestASkippedTestDoesNotCountAsRun(t *testing.T) {
	_, ran := runSamples(t, false, samples+"sample")
	if got := strings.ReplaceAll(ran, samples+"sample ", ""); got != "TestPasses\nTestNotHere\nTestFails\n" {
		t.Errorf("these ran:\n%s", got)
	}
}

func TestARunWithoutATestFailsAndSaysWhy(t *testing.T) {
	out, _ := runSamples(t, false, "-run", "Slow|Typo", samples+"sample")
	if !strings.Contains(out, "no test has run") || !strings.Contains(out, "run it without -short") {
		t.Error(out)
	}
}

func TestATestThatPassesAloneIsFlakyAndFailsTheRun(t *testing.T) {
	out, _ := runSamples(t, false, "-run", "Test", samples+"flaky", samples+"sample")
	for _, want := range []string{
		"FLAKY " + samples + "flaky TestFailsAfterItsNeighbour (it passes alone)\n",
		"FAILED " + samples + "flaky TestHasAnotherNameAlone/true\n",
		"FAILED " + samples + "sample TestFails/Ada's_(case)\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in:\n%s", want, out)
		}
	}
}

func TestALongTestIsNotRepeated(t *testing.T) {
	var printed strings.Builder
	r := &report{out: &printed, ran: io.Discard}
	testkit.Check(t, r.read(strings.NewReader(`{"Action":"fail","Package":"./long","Test":"TestLong","Elapsed":1800}`)))
	r.repeatFailures(nil)
	r.summarize()
	if out := printed.String(); strings.Contains(out, "Repeating") || !strings.Contains(out, "FAILED ./long TestLong (not repeated)") {
		t.Errorf("the output is:\n%s", out)
	}
}
