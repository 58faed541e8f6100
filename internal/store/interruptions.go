package store

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// An interruption is an attempt that ends because its node or worker stops or drains. It is no
// error. Its line in tries stands behind those of the errors, so it never displaces one:
//
//	<ms> <attempt> <node> interrupted:<n> <JSON string>
//
// In the newest line, n counts the interruptions in a row without progress. A new saved value sets it
// to 0 (lua/save.lua), and so does an attempt that fails or snoozes.

const (
	// ReasonInterrupted is the Failure.Reason of an attempt that ended because its node or worker stopped
	// or drained.
	ReasonInterrupted = "interrupted"
	// TooManyInterruptions is the number of interruptions in a row at which a job counts as a problem.
	// lua/notes.lua has this number too.
	TooManyInterruptions = 3

	maxInterruptions = 10
	interruptedMark  = ReasonInterrupted + ":"
)

// Stopped returns the Result for a started job whose node or worker stops or drains. The Result returns the
// job to its queue and adds an interruption to its history.
func Stopped(c *Claim, node string) *Result {
	t, text := c.history(), "stopped without saving a new value"
	row := t.InterruptionsInARow() + 1
	if HasAdvanced(c) {
		row, text = 0, "stopped after saving a new value"
	}
	line := fmt.Sprintf("@ %d %s %s%d %q", t.Spent+1, node, interruptedMark, row, text)
	t.interruptions = append([]string{line}, t.interruptions[:min(len(t.interruptions), maxInterruptions-1)]...)
	t.NoHandler = 0
	return &Result{Verb: OutcomeRelease, claim: c, tries: t.String()}
}

// inARow returns the count in the line of an interruption. ok is false for any other line.
func inARow(line string) (n int, ok bool) {
	f := strings.SplitN(line, " ", 5)
	if len(f) < 5 {
		return 0, false
	}
	count, ok := strings.CutPrefix(f[3], interruptedMark)
	return int(ParseInt(count)), ok
}

// InterruptionsInARow counts the interruptions since the job last saved a new value, failed or snoozed.
func (t AttemptHistory) InterruptionsInARow() (n int) {
	if len(t.interruptions) > 0 {
		n, _ = inARow(t.interruptions[0])
	}
	return max(n, 0)
}

// withoutRow returns the history of a job that has advanced.
func (t AttemptHistory) withoutRow() AttemptHistory {
	if n := t.InterruptionsInARow(); n > 0 {
		t.interruptions = slices.Clone(t.interruptions)
		t.interruptions[0] = strings.Replace(t.interruptions[0], " "+interruptedMark+strconv.Itoa(n), " "+interruptedMark+"0", 1)
	}
	return t
}

// Interruptions returns the job's most recent interruptions, newest first.
func (t AttemptHistory) Interruptions() (all []Failure) {
	for _, line := range t.interruptions {
		f := parseFailure(line)
		f.Reason = ReasonInterrupted
		all = append(all, f)
	}
	return all
}
