package view

import (
	"fmt"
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

// Title is "attempt 2", or "earlier" if the number is not known.
func (p LogPart) Title() string {
	if p.Attempt == 0 {
		return "earlier"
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
			parts = append(parts, LogPart{StartedAt: start})
		}
		last := &parts[len(parts)-1]
		last.Lines = append(last.Lines, line)
	}
	numberParts(parts, r)
	return parts
}

// numberParts gives each part the attempt of the next error after its start. An error in the
// millisecond of the start belongs to the part before, unless that has one already.
func numberParts(parts []LogPart, r queue.Record) {
	oldest := len(r.Errors) - 1
	next, taken := oldest, len(r.Errors) // indices of r.Errors
	for i, part := range parts {
		if part.StartedAt.IsZero() {
			continue
		}
		for next >= 0 && r.Errors[next].At.Before(part.StartedAt) {
			next--
		}
		if next == taken && next >= 0 && r.Errors[next].At.Equal(part.StartedAt) {
			next--
		}
		taken = next
		switch {
		case next < 0:
			parts[i].Attempt = r.Attempts + 1
		case next < oldest || r.ErrorCount <= len(r.Errors): // else the error of this part may be deleted
			parts[i].Attempt = r.Errors[next].Attempt
		}
	}
}
