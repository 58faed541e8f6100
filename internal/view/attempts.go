package view

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// AttemptsUsed is the count of attempts that people see. Unlike Record.Attempts it includes the one
// that runs, or that has completed the job. It can exceed the maximum, since earlier crashes
// count once they are known to be the job's fault.
func AttemptsUsed(r queue.Record) int {
	if r.State == queue.Active || r.State == queue.Completed {
		return r.Attempts + 1
	}
	return r.Attempts
}

// AfterReason returns the text of an error for a place behind its reason. The text of a panic
// begins with that word itself.
func AfterReason(reason, text string) string { return strings.TrimPrefix(text, reason+": ") }

// LogPart has the log lines of one run of a handler. An attempt that snoozes or is interrupted has
// several runs.
type LogPart struct {
	Attempt   int       // 0 if it is not known
	StartedAt time.Time // zero if it is not known
	Lines     []string
}

// Title is "attempt 2", or "earlier attempts" if the number is not known.
func (p LogPart) Title() string {
	if p.Attempt == 0 {
		return "earlier attempts"
	}
	return fmt.Sprint("attempt ", p.Attempt)
}

// LogParts divides the log of a job into its runs, oldest first.
func LogParts(r queue.Record) (parts []LogPart) {
	for i, line := range r.Log {
		var start time.Time
		if i < len(r.LogStarts) {
			start = r.LogStarts[i]
		}
		if i == 0 || !start.Equal(parts[len(parts)-1].StartedAt) {
			parts = append(parts, LogPart{Attempt: attemptAt(r, start), StartedAt: start})
		}
		last := &parts[len(parts)-1]
		last.Lines = append(last.Lines, line)
	}
	return parts
}

// attemptAt returns the number of the attempt that started at a time, or 0. That is the attempt of
// the next error, if there is one.
func attemptAt(r queue.Record, start time.Time) int {
	if start.IsZero() {
		return 0
	}
	for i, f := range slices.Backward(r.Errors) {
		if f.At.Before(start) {
			continue
		}
		if i == len(r.Errors)-1 && r.ErrorCount > len(r.Errors) { // the errors before it are deleted
			return 0
		}
		return f.Attempt
	}
	return r.Attempts + 1
}
