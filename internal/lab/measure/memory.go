package measure

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// memory measures how many bytes of Redis one job takes in each state, so that users can work out how much memory
// their backlog needs. It fills a queue, moves all jobs into a state, and divides the growth of Redis's memory by
// the number of jobs.
//
// It starts no node. The bench claims and settles the jobs itself through a session of its own, so that all 100,000
// jobs can be active at the same time. For another job system it measures only waiting and delayed jobs.
func memory(ctx context.Context, r *round) ([]outcome, error) {
	var found []outcome
	for _, one := range []struct {
		options queue.JobOptions
		states  []stateStep
	}{
		{queue.JobOptions{}, []stateStep{{queue.Waiting, nil}, {queue.Active, (*memoryRun).claim}, {queue.Dead, (*memoryRun).discard}}},
		{queue.JobOptions{Delay: time.Hour}, []stateStep{{queue.Delayed, nil}}},
		{queue.JobOptions{Retention: time.Hour}, []stateStep{{queue.Completed, (*memoryRun).complete}}},
	} {
		if r.other != nil {
			if one.options.Retention > 0 {
				break
			}
			one.states = one.states[:1]
		}
		m, err := r.fillMemory(ctx, one.options)
		if err != nil {
			return nil, err
		}
		for _, step := range one.states {
			o, err := m.measure(ctx, step)
			if err != nil {
				return nil, err
			}
			found = append(found, o)
		}
		if err := r.sweep(ctx); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// stateStep is a state to measure, with the function that moves the jobs there from the previous state. That
// function is nil if the jobs are enqueued in this state.
type stateStep struct {
	state queue.State
	move  func(*memoryRun, context.Context) error
}

// memoryRun holds a queue full of jobs while its memory is measured.
type memoryRun struct {
	*round
	l       *ledger
	empty   float64 // the memory of Redis before the jobs were enqueued
	session *jobrun.Session
	claims  []*jobrun.Claim
}

func (r *round) fillMemory(ctx context.Context, o queue.JobOptions) (*memoryRun, error) {
	session, err := jobrun.NewSession(store.Of(r.ops), "memory-"+nonce())
	if err != nil {
		return nil, err
	}
	m := &memoryRun{round: r, l: newLedger(r.o.Jobs), session: session}
	if err := store.Of(r.ops).Register(ctx, "q0"); err != nil {
		return nil, err
	}
	now, err := r.calm(ctx)
	if err != nil {
		return nil, err
	}
	m.empty = now.memory
	return m, r.fill(ctx, m.l, 0, r.o.Jobs, func(int) queue.JobOptions {
		one := o
		one.Queue = "q0"
		if o.Delay > 0 {
			one.Delay += rand.N(time.Hour) // due times differ, as in production
		}
		return one
	})
}

// measure moves the jobs into the state of step, reads the memory of Redis, and checks that all jobs are in that
// state.
func (m *memoryRun) measure(ctx context.Context, step stateStep) (outcome, error) {
	o := outcome{variant: string(step.state), label: fmt.Sprintf("memory of a job that is %s", step.state), unit: "bytes/job", better: Lower}
	if step.move != nil {
		if err := step.move(m, ctx); err != nil {
			return o, err
		}
	}
	now, err := m.calm(ctx)
	if err != nil {
		return o, err
	}
	o.value = (now.memory - m.empty) / float64(m.o.Jobs)
	if now.memory == unknown {
		o.missing = "this Redis does not tell how much memory it uses"
	}
	there, err := m.jobsIn(ctx, step.state)
	if err != nil {
		return o, err
	}
	o.found = verdict{jobs: m.o.Jobs, lost: max(m.o.Jobs-there, 0)}
	if m.claims != nil {
		v := m.l.judge()
		o.found.lost, o.found.repeated, o.found.unknown = max(o.found.lost, v.lost), v.repeated, v.unknown
	}
	return o, nil
}

// jobsIn counts the jobs in a state.
func (m *memoryRun) jobsIn(ctx context.Context, state queue.State) (int, error) {
	if m.other != nil {
		return m.other.Unfinished(ctx)
	}
	q, err := m.ops.Queue(ctx, "q0")
	return int(map[queue.State]int64{
		queue.Waiting: q.Waiting, queue.Delayed: q.Delayed, queue.Active: q.Active, queue.Dead: q.Dead, queue.Completed: q.Completed,
	}[state]), err
}

// claim claims every job.
func (m *memoryRun) claim(ctx context.Context) error {
	defer m.progress.step("claim", m.o.Jobs, func() int { return int(m.l.handled.Load()) })()
	for {
		x, err := m.session.Fetch(ctx, "q0", jobrun.Fetch{Want: 500})
		if err != nil {
			return fmt.Errorf("claim: %w", err)
		}
		if len(x.Claims) == 0 {
			return nil
		}
		for _, c := range x.Claims {
			m.l.start(c.Payload)
			m.claims = append(m.claims, c)
		}
	}
}

func (m *memoryRun) complete(ctx context.Context) error {
	if err := m.claim(ctx); err != nil {
		return err
	}
	return m.settle(ctx, nil)
}

func (m *memoryRun) discard(ctx context.Context) error {
	return m.settle(ctx, queue.Discard(errors.New("the handler gave up on it")))
}

// settle ends the attempts of all claimed jobs with the given result, where nil means success.
func (m *memoryRun) settle(ctx context.Context, result error) error {
	for left := m.claims; len(left) > 0; {
		n := min(len(left), jobrun.MaxSettle)
		x := jobrun.Fetch{Settle: make([]*jobrun.Result, n)}
		for i, c := range left[:n] {
			x.Settle[i] = c.Settle("memory", result)
		}
		if _, err := m.session.Fetch(ctx, "q0", x); err != nil {
			return fmt.Errorf("settle: %w", err)
		}
		left = left[n:]
	}
	return nil
}
