package bulkstore

import (
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Spread gives the jobs of a retry or a reschedule evenly spaced due times, so that they do not all start at once.
// For example, if 600 jobs are retried over 10 minutes, one job becomes due each second. Such an action takes many
// calls of a script, so the Spread remembers where the next call must continue.
//
// With a nil Spread, all jobs are due at the same time. A Spread is not safe for concurrent use.
type Spread struct {
	step, offset int64            // in µs: the time between two jobs, and from the start to the next job
	starts       map[string]int64 // when the spread starts, in ms; by queue, because each master has its own clock
}

// NewSpread returns a Spread that distributes the given number of jobs over a duration. It returns nil if
// the duration is 0 or less.
func NewSpread(over time.Duration, jobs int64) *Spread {
	if over <= 0 {
		return nil
	}
	return &Spread{step: max(over.Microseconds()/max(jobs, 1), 1), starts: map[string]int64{}}
}

// Args returns the arguments of revive.lua and reschedule.lua for the next jobs of a queue.
func (s *Spread) Args(queue string) []any {
	if s == nil {
		return []any{0, 0, 0}
	}
	return []any{s.step, s.starts[queue], s.offset}
}

// Advance takes the outcomes from a reply of revive.lua or reschedule.lua. They consist of one letter for each job,
// followed by the position at which the next call must continue. Advance stores that position, and returns the
// letters.
func (s *Spread) Advance(queue, outcomes string) string {
	parts := strings.Split(outcomes, " ")
	if s != nil && len(parts) >= 3 {
		s.starts[queue], s.offset = jobdata.ParseInt(parts[1]), jobdata.ParseInt(parts[2])
	}
	return parts[0]
}
