package queuetest

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
)

// A test of a daily schedule cannot wait for days, so it moves the clock. If the clock jumped by three days at
// once, the ticks (scheduled times) on the way would count as missed. So Advance moves the clock from tick to tick,
// and enqueues each tick's job on time, as the sweeper would.

// maxTicks is the maximum number of ticks that one Advance fires.
const maxTicks = 10_000

// fire starts the jobs of all due ticks, as the sweeper does. It returns the time of the next
// tick, or the zero time.
func (s *Space) fire(ctx context.Context) (time.Time, error) {
	sweeper := scheduler.New(s.jobs, zerolog.Nop(), &scheduler.Counters{})
	for {
		if wait, err := sweeper.Step(ctx, epoch); err != nil || wait > 0 {
			return sweeper.Next(), err
		}
	}
}

// Advance moves the Space's clock forward by d, without sleeping. It runs no handler, so call Work or Drain
// afterwards. A negative d counts as 0.
//
// Delayed jobs that become due change to waiting, and each tick of a schedule on the way enqueues its job on
// time. Running attempts that pass their deadline time out, and finished jobs that pass their retention are
// deleted. Advance fails the test if d covers 10,000 ticks or more.
func (s *Space) Advance(d time.Duration) {
	s.t.Helper()
	ctx := context.WithoutCancel(s.t.Context())
	if _, err := s.runFlows(ctx); err != nil { // the delays of their jobs begin now
		s.t.Errorf("queuetest: the clock could not be moved: %v", err)
		return
	}
	for range maxTicks {
		next, err := s.fire(ctx)
		if err != nil {
			s.t.Errorf("queuetest: the clock could not be moved: %v", err)
			return
		}
		step := max(next.Sub(s.Now()), 0)
		if next.IsZero() || step >= d {
			s.Outage(d)
			return
		}
		s.mu.Lock()
		s.ahead, d = s.ahead+step, d-step
		s.mu.Unlock()
	}
	s.t.Errorf("queuetest: Advance has passed %d ticks of schedules; advance by less, or use Outage", maxTicks)
}
