package view

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// AttemptsUsed is the count of attempts that people see. Unlike Record.Attempts it includes the one
// that runs, that has completed the job, or that a cancel has ended. It can exceed the maximum, since earlier
// crashes count once they are known to be the job's fault.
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

// HidesAttempts reports that a job was cancelled, and that nothing is kept that could tell whether it was running.
func HidesAttempts(r queue.Record) bool { return r.State == queue.Cancelled && HasOnlyID(r) }

// Stopping is what people are told of an active job that was cancelled.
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
