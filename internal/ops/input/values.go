// Package input parses what users write: durations, times, and jobs and flows as JSON. The command
// line and the HTTP API share it, so that both accept the same input and give the same messages.
package input

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/queue"
)

// Between returns a check that a number is in the inclusive range.
func Between(least, most int64) func(int64) error {
	return func(n int64) error {
		if n < least || n > most {
			return fmt.Errorf("must be %d to %d", least, most)
		}
		return nil
	}
}

// Rule strips the name and the value from a validation error of package queue, which leaves
// "must be ...".
func Rule(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	return errors.New(text[strings.LastIndex(text, ": ")+len(": "):])
}

const maxReplicas = math.MaxInt16

// CheckReplicas checks a number of replicas to wait for.
var CheckReplicas = Between(0, maxReplicas)

// Duration reads a duration from 0 to 100 years, in Go's syntax. It may begin with days of 24 hours, as in 2d12h.
func Duration(s string) (time.Duration, error) { return jobdata.ParseDuration(s) }

// Positive reads a duration of at least 1 ms.
func Positive(s string) (time.Duration, error) {
	d, err := Duration(s)
	if err == nil && d < time.Millisecond {
		return 0, errors.New("must be a duration of at least 1ms")
	}
	return d, err
}

// timeLayouts are RFC 3339 and its variants that common programs write: without seconds, or
// with shorter offsets. All accept fractions of a second.
var timeLayouts = []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07"}

var (
	withoutZone  = regexp.MustCompile(`^\d{4}-\d\d-\d\d[Tt ]\d\d:\d\d(:\d\d([.,]\d+)?)?$`)
	dayMonthYear = regexp.MustCompile(`^\d{1,2}[./-]\d{1,2}[./-]\d{2,4}\b`)
)

// Time reads a date, a time of day and a zone, from 1970 on. The T can be a blank.
func Time(s string) (time.Time, error) {
	text := strings.Replace(s, " ", "T", 1)
	for _, layout := range timeLayouts {
		t, err := time.Parse(layout, text)
		switch {
		case err != nil:
		case t.Before(time.UnixMilli(0)) || t.After(queue.MaxDue):
			return t, fmt.Errorf("must be from 1970 to %s", queue.MaxDue.Format(time.RFC3339))
		default:
			return t, nil
		}
	}
	switch {
	case withoutZone.MatchString(s):
		return time.Time{}, errors.New("has no time zone: append Z for UTC, or an offset such as +01:00")
	case dayMonthYear.MatchString(s):
		return time.Time{}, errors.New("is ambiguous: write year, month and day, such as 2027-01-31T08:30:00Z")
	}
	return time.Time{}, errors.New("must be a time such as 2027-01-31T08:30:00.250Z (RFC 3339)")
}

// backoffDelay reads the base or the maximum of a backoff.
func backoffDelay(s string) (time.Duration, error) {
	d, err := Positive(s)
	if err == nil {
		err = Rule(jobdata.CheckBackoff(queue.Backoff{Base: d}))
	}
	return d, err
}

func jobID(s string) (string, error) { return s, Rule(jobdata.CheckID(s)) }

// uniqueKey refuses an empty key, which is most often a variable that was not set.
func uniqueKey(s string) (string, error) {
	if s == "" || len(s) > queue.MaxUniqueKey {
		return "", fmt.Errorf("must be 1 to %d bytes", queue.MaxUniqueKey)
	}
	return s, nil
}

// uniqueFor reads how long a unique key is held.
func uniqueFor(s string) (time.Duration, error) {
	d, err := Positive(s)
	if err == nil && d > queue.MaxUniqueFor {
		err = errors.New("must be at most 1 year")
	}
	return d, err
}

// Group reads the name of a group. It refuses an empty name, which is most often a variable that was not set.
func Group(s string) (string, error) { return s, Rule(jobdata.CheckGroup(s)) }

// Rate reads a rate such as 50/s, or 0 for none.
func Rate(s string) (queue.Rate, error) {
	r, err := jobdata.ParseRate("rate", s)
	return r, Rule(err)
}

// Expect reads the setting "expect" of a schedule, which says when the schedule counts as late. The value is a
// duration, "auto" or "off". An empty text gives 0.
func Expect(s string) (time.Duration, error) {
	if d, isWord := map[string]time.Duration{"": 0, "auto": jobdata.ExpectAuto, "off": jobdata.ExpectOff}[s]; isWord {
		return d, nil
	}
	d, err := Duration(s)
	if err != nil || d <= 0 {
		return 0, lateness.ErrRule
	}
	return d, lateness.Check(d)
}
