package pacing

import (
	"testing"
	"time"
)

func TestHowManyJobsAQueueTakesAhead(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		call, handler time.Duration
		ended         int
		slots         float64
		workers, want int
	}{
		"the work of 2.5 calls":       {7 * ms, 10 * ms, 100, 10, 10, 18},
		"empty handlers":              {7 * ms, 0, 100, 10, 10, 200},
		"those of many workers":       {7 * ms, 0, 100, 100, 100, 400},
		"those of one queue of 20":    {7 * ms, 0, 100, 0.5, 10, 10},
		"one queue of 1,000":          {7 * ms, 10 * ms, 100, 0.01, 10, 0},
		"too few handlers have ended": {7 * ms, 10 * ms, 7, 10, 10, 0},
		"long jobs":                   {7 * ms, time.Second, 100, 1000, 1000, 0},
		"jobs of over 20 calls":       {ms, 30 * ms, 100, 100, 100, 0},
		"no slots":                    {7 * ms, 0, 100, 0, 0, 0},
	} {
		var times Times
		for range 100 {
			times.Called(c.call)
		}
		for range c.ended {
			times.Handled(c.handler)
		}
		if got := times.Ahead(c.slots, c.workers); got != c.want {
			t.Errorf("%s: %d jobs, want %d", name, got, c.want)
		}
		if times.ForgetHandlers(); times.AreShort() {
			t.Errorf("%s: handlers are short after they were forgotten", name)
		}
	}
}
