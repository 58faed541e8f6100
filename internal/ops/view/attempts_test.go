package view

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

func TestLogPartsHaveTheNumbersOfTheirAttempts(t *testing.T) {
	t.Parallel()
	type failure struct{ attempt, at int } // newest first
	for name, tt := range map[string]struct {
		starts         []int // of each line, in ms; 0 is not known
		failures       []failure
		spent, deleted int
		want           string
	}{
		"one attempt":                     {starts: []int{1, 1}, want: "attempt 1: 2"},
		"the second one logged nothing":   {[]int{1, 5}, []failure{{2, 4}, {1, 2}}, 2, 0, "attempt 1: 1, attempt 3: 1"},
		"a snooze":                        {[]int{1, 3}, []failure{{1, 4}}, 1, 0, "attempt 1: 1, attempt 1: 1"},
		"a dead job was retried":          {[]int{1, 3, 5}, []failure{{2, 4}, {1, 2}}, 0, 0, "attempt 1: 1, attempt 2: 1, attempt 1: 1"},
		"each fails when it starts":       {[]int{1, 3}, []failure{{2, 3}, {1, 1}}, 2, 0, "attempt 1: 1, attempt 2: 1"},
		"each starts when the last fails": {[]int{1, 3}, []failure{{2, 5}, {1, 3}}, 2, 0, "attempt 1: 1, attempt 2: 1"},
		"older errors are deleted":        {[]int{1, 5}, []failure{{8, 6}, {7, 4}}, 8, 6, "earlier: 1, attempt 8: 1"},
		"an older release has logged":     {[]int{0, 0, 5}, []failure{{2, 4}, {1, 2}}, 2, 0, "earlier: 2, attempt 3: 1"},
	} {
		r := queue.Record{Attempts: tt.spent, ErrorCount: len(tt.failures) + tt.deleted, Log: make([]string, len(tt.starts))}
		r.Errors = Map(tt.failures, func(f failure) queue.Failure {
			return queue.Failure{Attempt: f.attempt, At: time.UnixMilli(int64(f.at))}
		})
		r.LogStarts = Map(tt.starts, func(ms int) time.Time {
			if ms == 0 {
				return time.Time{}
			}
			return time.UnixMilli(int64(ms))
		})
		got := strings.Join(Map(LogParts(r), func(p LogPart) string { return fmt.Sprint(p.Title(), ": ", len(p.Lines)) }), ", ")
		if got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

func TestAnAttemptThatACancelHasEndedIsUsed(t *testing.T) {
	start := time.Unix(1e9, 0)
	failedAt := func(d time.Duration) []queue.Failure { return []queue.Failure{{At: start.Add(d)}} }
	for name, tt := range map[string]struct {
		job  queue.Record
		want int
	}{
		"it never ran":                  {queue.Record{}, 0},
		"its first attempt ran":         {queue.Record{LastStart: start}, 1},
		"its second attempt ran":        {queue.Record{LastStart: start, Attempts: 1, Errors: failedAt(-time.Second)}, 2},
		"it waited for a retry":         {queue.Record{Attempts: 1, Errors: failedAt(0)}, 1},
		"it failed as it was cancelled": {queue.Record{LastStart: start, Attempts: 1, Errors: failedAt(time.Second)}, 1},
	} {
		tt.job.State = queue.Cancelled
		if got := AttemptsUsed(tt.job); got != tt.want {
			t.Errorf("%s: %d attempts, want %d", name, got, tt.want)
		}
	}
}
