package store

import (
	"context"
	"strings"
	"time"
)

// Spread gives the jobs of a retry evenly spaced due times, over many calls of revive.lua. A nil
// one lets them wait at once. It is for one goroutine.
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

// Args returns the arguments of revive.lua for the next jobs of a queue.
func (s *Spread) Args(queue string) []any {
	if s == nil {
		return []any{0, 0, 0}
	}
	return []any{s.step, s.starts[queue], s.offset}
}

// Advance notes how far a call has come, and returns the letters of its outcomes.
func (s *Spread) Advance(queue, outcomes string) string {
	letters, rest, _ := strings.Cut(outcomes, " ")
	if start, offset, ok := strings.Cut(rest, " "); ok {
		s.starts[queue], s.offset = ParseInt(start), ParseInt(offset)
	}
	return letters
}

type spreadKey struct{}

// WithSpread makes several retries by id share s.
func WithSpread(ctx context.Context, s *Spread) context.Context {
	return context.WithValue(ctx, spreadKey{}, s)
}

// SpreadOf returns the spread of ctx, or nil.
func SpreadOf(ctx context.Context) *Spread {
	s, _ := ctx.Value(spreadKey{}).(*Spread)
	return s
}
