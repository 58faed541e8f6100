package slots

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestAThrottleKeepsTheSlotsThatFitAndEnds(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		limits := Limits{Workers: 10, Queues: []QueueLimits{{Name: "a", Weight: 1}}}
		p := New(limits)
		q := p.Queue("a")
		// round fills all slots. Only fit jobs can start, and they end afterwards.
		round := func(fit int) (slots, warnings int) {
			r := p.Reserve(q, 100)
			p.Starting(r.Slots)
			p.Commit(q, r, make([]string, r.Slots), true, nil)
			for running := r.Slots; running > 0; running-- {
				if running > fit && p.Throttle() {
					warnings++
				}
				p.Release(q, "")
			}
			return r.Slots, warnings
		}
		for _, step := range []struct {
			name                 string
			after                time.Duration
			fit, slots, warnings int
		}{
			{"six jobs cannot start", 0, 4, 10, 1},
			{"the pool keeps four slots", time.Second, 4, 4, 0},
			{"no job can start", time.Second, 0, 4, 0},
			{"the pool has no slot", time.Second, 0, 0, 0},
			{"it tries all slots again, without a second warning", 3 * time.Second, 4, 10, 0},
			{"the shortage is over", throttleFor + time.Second, 10, 10, 0},
			{"a later shortage gets its own warning", time.Hour, 4, 10, 1},
		} {
			time.Sleep(step.after)
			p.Resize(limits) // a reload does not end a throttle
			if slots, warnings := round(step.fit); slots != step.slots || warnings != step.warnings || p.Workers() != 10 {
				t.Fatalf("%s: %d slots, %d warnings and %d workers", step.name, slots, warnings, p.Workers())
			}
		}
	})
}
