package queue

import (
	"errors"
	"testing"
)

// A caller may retry after ErrUnreachable, which would never help here.
func TestAnUnknownScheduleIsNoOutageOfRedis(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		_, run := s.c.RunSchedule(s.ctx, "nope")
		_, read := s.c.Schedule(s.ctx, "nope")
		for _, err := range []error{run, read, s.c.PauseSchedule(s.ctx, "nope"), s.c.ResumeSchedule(s.ctx, "nope"), s.c.RemoveSchedule(s.ctx, "nope")} {
			if !errors.Is(err, ErrNoSchedule) || errors.Is(err, ErrUnreachable) {
				t.Errorf("got %v, want only ErrNoSchedule", err)
			}
		}
	})
}
