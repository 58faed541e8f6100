// Package lateness decides whether a schedule is late, and why. See "expect" in
// docs/guides/schedules.md.
//
// Count from the first tick after the last success has ended. A schedule is late once the time that
// its user expects has passed since that tick, and until a run succeeds. Nothing is learnt from
// earlier runs, so a first or a rare long run is no surprise.
package lateness

import (
	"errors"
	"time"
)

// The values of expect beside a duration. Zero means that a schedule has none.
const (
	Auto time.Duration = -1
	Off  time.Duration = -2
)

// With Auto a run must start within an hour, and end within a day.
const (
	autoStart = time.Hour
	autoEnd   = 24 * time.Hour
)

// Max is the longest expect, and the longest that it keeps a run.
const Max = 400 * 24 * time.Hour

// ErrRule says which values expect takes.
var ErrRule = errors.New("must be auto, off or a duration of 1s to 400 days, such as 2h")

// Check returns ErrRule for a wrong expect.
func Check(expect time.Duration) error {
	if expect == 0 || expect == Auto || expect == Off || time.Second <= expect && expect <= Max {
		return nil
	}
	return ErrRule
}

// The causes of lateness.
const (
	Paused       = "paused"
	StillRunning = "still running"
	Waiting      = "waiting"
	GivenUp      = "given up"
	Expired      = "expired"
	Cancelled    = "cancelled"
	Dead         = "dead"
	NotFired     = "not fired"
)

// Run is a run that has not succeeded.
type Run struct {
	Cause    string // StillRunning, Waiting, Expired, Cancelled or Dead
	Enqueued time.Time
	Started  time.Time // of a run that is StillRunning
}

// Schedule is what the rule needs to know.
type Schedule struct {
	Expect   time.Duration
	Tick     time.Time // the first one after the last success, or after the last change of its times; zero if none
	LastTick time.Time // that a sweeper has handled
	IsPaused bool
	Runs     []Run // since the last success, the newest first
}

// Judge returns since when a schedule is late and why, or zero values.
func (s Schedule) Judge(now time.Time) (since time.Time, cause string) {
	if s.Expect == 0 || s.Expect == Off || s.Tick.IsZero() {
		return time.Time{}, ""
	}
	since = s.deadline()
	if now.Before(since) {
		return time.Time{}, ""
	}
	return since, s.cause()
}

func (s Schedule) deadline() time.Time {
	if s.Expect != Auto {
		return s.Tick.Add(s.Expect)
	}
	for _, r := range s.Runs {
		if r.Cause == StillRunning && !r.Started.After(s.Tick.Add(autoStart)) {
			return s.Tick.Add(autoEnd)
		}
	}
	return s.Tick.Add(autoStart)
}

func (s Schedule) cause() string {
	if s.IsPaused {
		return Paused
	}
	for _, open := range []string{StillRunning, Waiting} {
		for _, r := range s.Runs {
			if r.Cause == open {
				return open
			}
		}
	}
	switch {
	case len(s.Runs) > 0 && !s.Runs[0].Enqueued.Before(s.LastTick) && !s.Runs[0].Enqueued.Before(s.Tick):
		return s.Runs[0].Cause
	case !s.LastTick.Before(s.Tick):
		return GivenUp
	}
	return NotFired
}
