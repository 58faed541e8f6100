package jobdata

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Redis stores times and durations as whole milliseconds and returns numbers as text, while users write durations
// such as "90s" or "2d". The functions here convert between these forms, so that all packages round and parse in
// the same way. They also check the ranges of a job's due time and priority.

// parseMillis parses a duration that a header stores as a number of milliseconds.
func parseMillis(s string) (time.Duration, error) {
	ms, err := strconv.ParseUint(s, 10, 42)
	return time.Duration(ms) * time.Millisecond, err
}

// ParseInt parses an integer. It also accepts a float, such as the score in a sorted set of Redis, and truncates
// it. It returns 0 if s is not a number.
func ParseInt(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		f, _ := strconv.ParseFloat(s, 64) // 0 if s is not a float either
		return int64(f)
	}
	return n
}

// Millis returns d in milliseconds. It rounds up, so that a job never runs early.
func Millis(d time.Duration) int64 {
	return (d + time.Millisecond - 1).Milliseconds()
}

// UnixMillis returns t as a Unix time in milliseconds. Like Millis, it rounds up.
func UnixMillis(t time.Time) int64 {
	return t.Add(time.Millisecond - 1).UnixMilli()
}

var errDuration = errors.New("must be a duration such as 90s, 1h30m, 2d or 250ms, not negative and at most 100 years (876000h)")

// ParseDuration parses a duration from 0 to 100 years. It accepts the syntax of Go, and also a leading number of
// days, as in "2d12h". A day is always 24 hours.
func ParseDuration(s string) (time.Duration, error) {
	var sum time.Duration
	if days, rest, ok := strings.Cut(s, "d"); ok {
		d, err := time.ParseDuration(days + "h")
		if err != nil || strings.Trim(days, "0123456789.") != "" || d > MaxDelay/24 {
			return 0, errDuration
		}
		sum, s = 24*d, rest
		if s == "" {
			s = "0"
		}
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < 0 || d > MaxDelay-sum {
		return 0, errDuration
	}
	return sum + d, nil
}

// FormatDuration writes a short form that ParseDuration reads: 0, 1m30s, 12h or 7d.
func FormatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d == 0:
		return "0"
	case d%day == 0:
		return strconv.Itoa(int(d/day)) + "d"
	case d%time.Hour == 0:
		return strings.TrimSuffix(d.String(), "0m0s")
	case d%time.Minute == 0:
		return strings.TrimSuffix(d.String(), "0s")
	}
	return d.String()
}

// MaxDue is the latest time at which a job can be due: the end of the year 9999.
var MaxDue = time.Date(9999, 12, 31, 23, 59, 59, 999_000_000, time.UTC)

// CheckDue returns ErrBadInput unless a job can be due after delay, or at the time at. At most one may be set.
func CheckDue(delay time.Duration, at time.Time) error {
	switch {
	case delay != 0 && !at.IsZero():
		return fmt.Errorf("delay %v and at %v: give one of them%w", delay, at, BadInput)
	case delay > MaxDelay:
		return fmt.Errorf("delay %v: must be at most 100 years%w", delay, BadInput)
	case !at.IsZero() && at.Before(time.UnixMilli(0)):
		return fmt.Errorf("at %v: must not be before 1970%w", at.UTC().Format(time.RFC3339), BadInput)
	case at.After(MaxDue):
		return fmt.Errorf("at %v: must not be after %v%w", at, MaxDue.Format(time.RFC3339), BadInput)
	}
	return nil
}

// CheckPriority returns ErrBadInput unless p is nil or points to a value from 0 to 9.
func CheckPriority(p *int) error {
	if p == nil || (*p >= 0 && *p <= 9) {
		return nil
	}
	return fmt.Errorf("priority %d: must be 0 to 9%w", *p, BadInput)
}
