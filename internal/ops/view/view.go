// Package view defines how jobs, queues, nodes and schedules are shown to users: their JSON, and the
// texts that several displays share. The command line and the HTTP API both use it, so that they
// print the same JSON.
//
// Users' scripts depend on that JSON, so add new fields but never change an existing one. The struct
// tags named doc become the descriptions in the OpenAPI document.
package view

import (
	"time"
)

// TimeFormat is RFC 3339 with milliseconds in UTC.
const TimeFormat = "2006-01-02T15:04:05.000Z07:00"

// Time is a time that is printed in TimeFormat. The zero time is null in JSON, and empty as a string.
type Time time.Time

func (m Time) MarshalJSON() ([]byte, error) {
	if time.Time(m).IsZero() {
		return []byte("null"), nil
	}
	return []byte(`"` + m.String() + `"`), nil
}

func (m Time) String() string {
	if time.Time(m).IsZero() {
		return ""
	}
	return time.Time(m).UTC().Format(TimeFormat)
}

// FormatDuration is a duration rounded for people.
func FormatDuration(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

// Map returns f(item) for each item. The result is never nil, so its JSON is an array.
func Map[T, R any](items []T, f func(T) R) []R {
	results := make([]R, len(items))
	for i, item := range items {
		results[i] = f(item)
	}
	return results
}
