package view

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Redis counts only the failed attempts of a job, and stores its log as one list of lines. People expect something
// else: a job that has completed at once has used one attempt, and each log line belongs to an attempt. These
// functions derive such facts from a job's record, so that the command line and the dashboard show them in the same
// way.

// AttemptsUsed returns the number of attempts to show to people. Unlike Record.Attempts, it includes the attempt
// that is running, that has completed the job, or that a cancel has ended. The number can exceed the job's maximum,
// because earlier crashes start to count once they are known to be the job's fault.
func AttemptsUsed(r queue.Record) int {
	if r.State == queue.Active || r.State == queue.Completed || CancelledWhileRunning(r) {
		return r.Attempts + 1
	}
	return r.Attempts
}

// CancelledWhileRunning reports that a cancel has ended an attempt of the job, which may therefore have had
// effects. It is false if that attempt has failed, because Record.Errors lists such an attempt.
func CancelledWhileRunning(r queue.Record) bool {
	hasFailed := len(r.Errors) > 0 && !r.Errors[0].At.Before(r.LastStart)
	return r.State == queue.Cancelled && !r.LastStart.IsZero() && !hasFailed
}

// HidesAttempts reports whether a job was cancelled, and so little of it is kept that nobody can tell whether it
// was running.
func HidesAttempts(r queue.Record) bool { return r.State == queue.Cancelled && HasOnlyID(r) }

// Stopping is the text shown for an active job that was cancelled.
const Stopping = "it was cancelled, and is stopping"

// ReadStopping returns the ids of the active jobs of a queue that were cancelled, and whose handlers still run.
func ReadStopping(ctx context.Context, s *store.Store, name string) (map[string]struct{}, error) {
	ids, err := s.Redis.SMembersMap(ctx, s.Keys.Of(name, "cancels")).Result()
	return ids, store.Wrap("read", name, "", err)
}

// IsStopping is ReadStopping for one job.
func IsStopping(ctx context.Context, s *store.Store, r queue.Record) (bool, error) {
	if r.State != queue.Active {
		return false, nil
	}
	isMarked, err := s.Redis.SIsMember(ctx, s.Keys.Of(r.Queue, "cancels"), r.ID).Result()
	return isMarked, store.Wrap("read", r.Queue, r.ID, err)
}

// AfterReason returns the text of an error for display after its reason. It removes the reason from the start of
// the text, because the text of a panic already begins with "panic: ".
func AfterReason(reason, text string) string { return strings.TrimPrefix(text, reason+": ") }

// LogPart holds the log lines of one run of a handler. An attempt that snoozes or is interrupted consists of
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

// numberParts sets the attempt of each part, which is the attempt of the first error after the part's start. An
// error in the same millisecond as the start is ambiguous. It belongs to the previous part, unless that part
// already has an error of its own.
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
		// otherwise this part's error may be among the deleted old ones
		case next < oldest || r.ErrorCount <= len(r.Errors):
			parts[i].Attempt = r.Errors[next].Attempt
		}
	}
}
