package store

import (
	"context"
	"strings"
	"time"
)

// Spread gives the jobs of a retry or a reschedule evenly spaced due times, over many calls of a script.
// With a nil one they are all due at the same time. It is for one goroutine.
type Spread struct {
	step, offset int64            // µs: between two jobs, and from the start to the next job
	starts       map[string]int64 // ms, by queue: each master has its own clock
}

// NewSpread returns a spread of so many jobs, or nil for the duration 0.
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

// Advance notes how far a call has come, and returns the letters of its outcomes.
func (s *Spread) Advance(queue, outcomes string) string {
	parts := strings.Split(outcomes, " ")
	if s != nil && len(parts) >= 3 {
		s.starts[queue], s.offset = ParseInt(parts[1]), ParseInt(parts[2])
	}
	return parts[0]
}

type spreadKey struct{}

// WithSpread makes several calls by id share s.
func WithSpread(ctx context.Context, s *Spread) context.Context {
	return context.WithValue(ctx, spreadKey{}, s)
}

// SpreadOf returns the spread of ctx, or nil.
func SpreadOf(ctx context.Context) *Spread {
	s, _ := ctx.Value(spreadKey{}).(*Spread)
	return s
}
