package sweeper

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// The sweeper promotes delayed jobs in many queues, and must know which queue needs it next. dueSchedule keeps that
// plan. (It has nothing to do with the schedules that users define.)
//
// A plan becomes wrong when a producer adds a job that is due before all others. The enqueue then pushes a short
// message, called a poke, to a list in Redis. The second half of this file waits for these pokes, and makes the
// loop promote check the queue at once.

// dueSchedule plans when promote handles each queue: either when a job is due there, or when to check for the next
// due time. promote takes a queue, handles it, and plans its next time. A poke can make that time earlier, even
// while the queue is being handled.
type dueSchedule struct {
	wake    chan struct{} // for promote: something is due earlier
	changed chan struct{} // for audit: the list of queues has changed

	mu    sync.Mutex // guards all below
	queue []string   // all queues, sorted; the slice is replaced, never changed
	plans map[string]*queuePlan
}

type queuePlan struct {
	at       time.Time // zero while promote handles the queue
	due      bool      // a job is due then; otherwise it is only time for a check
	failures int       // how many calls in a row have failed
}

func newDueSchedule() *dueSchedule {
	return &dueSchedule{wake: make(chan struct{}, 1), changed: make(chan struct{}, 1), plans: map[string]*queuePlan{}}
}

// set replaces the list of queues. New ones are checked at once.
func (s *dueSchedule) set(queues []string, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Equal(s.queue, queues) {
		return
	}
	plans := make(map[string]*queuePlan, len(queues))
	for _, q := range queues {
		if plans[q] = s.plans[q]; plans[q] == nil {
			plans[q] = &queuePlan{at: now}
		}
	}
	s.queue, s.plans = queues, plans
	notify(s.wake)
	notify(s.changed)
}

// queues returns all queues. The caller must not change the slice.
func (s *dueSchedule) queues() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queue
}

// poke requests a check of a queue now. An unknown queue is ignored.
func (s *dueSchedule) poke(queue string, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.plans[queue]; p != nil {
		p.advance(now, false)
		notify(s.wake)
	}
}

// pokeAll requests a check of every queue now.
func (s *dueSchedule) pokeAll(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.plans {
		p.advance(now, false)
	}
	notify(s.wake)
}

// take returns the queues whose time has come, the earliest first. The queues in due have a due job, and those in
// checks need a check. If any queue needs a check, the queues that would need one within a second are added. next
// is the time until the next planned queue, but at most limit.
func (s *dueSchedule) take(now time.Time, limit time.Duration) (due, checks []string, next nextWake) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next.wait = limit
	var soon []string
	for _, q := range s.queue {
		switch p := s.plans[q]; {
		case p.at.IsZero():
		case p.at.After(now):
			if wait := p.at.Sub(now); wait < next.wait {
				next = nextWake{wait, p.due}
			}
			if !p.due && p.failures == 0 && !p.at.After(now.Add(checkAhead)) {
				soon = append(soon, q)
			}
		case p.due:
			due = append(due, q)
		default:
			checks = append(checks, q)
		}
	}
	if len(checks) > 0 {
		checks = append(checks, soon...)
	}
	for _, queues := range [][]string{due, checks} {
		slices.SortStableFunc(queues, func(p, q string) int { return s.plans[p].at.Compare(s.plans[q].at) })
		for _, q := range queues {
			s.plans[q].at = time.Time{}
		}
	}
	return due, checks, next
}

// plan returns a handled queue to the schedule. If due is true, a job is due there at the time at. Otherwise at is
// the time of the next check.
func (s *dueSchedule) plan(queue string, at time.Time, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.plans[queue]; p != nil {
		p.failures = 0
		p.advance(at, due)
	}
}

// failed returns a queue to the schedule after an error. The step is retried
// soon.
func (s *dueSchedule) failed(queue string, now time.Time, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.plans[queue]; p != nil {
		// This overrides a poke, which does no harm because the pause is short.
		p.at, p.due = now.Add(retryPause(p.failures)), due
		p.failures++
	}
}

// advance makes a plan earlier, never later.
func (p *queuePlan) advance(at time.Time, due bool) {
	if p.at.IsZero() || at.Before(p.at) {
		p.at, p.due = at, due
	}
}

const (
	pokeWait     = time.Second           // longest blocking call; Redis takes whole seconds here
	pokePatience = 2 * time.Second       // how much longer the reply to that call may take
	registryWait = 50 * time.Millisecond // the pause between two checks whether the first list of queues has arrived
)

// awaitPokes waits for pokes: messages that a queue has an earlier due time, or a flow has work.
// The call to Redis blocks and cannot be cancelled, so it can outlive the term
// by a second. A poke that arrives then goes to the next term of this node.
func (t *term) awaitPokes(ctx context.Context) {
	failures := 0
	for turn := 0; ctx.Err() == nil; turn++ {
		queues := t.schedule.queues()
		if t.hasFlows.Load() {
			queues = append(slices.Clip(queues), store.FlowsName)
		}
		if len(queues) == 0 {
			pause(ctx, registryWait, nil)
			continue
		}
		if err := t.awaitPoke(ctx, rotated(queues, turn)); err != nil {
			// One queue's key of a wrong type fails the wait for all queues, so check them all.
			if errors.Is(err, queue.ErrWrongType) {
				t.schedule.pokeAll(time.Now())
			}
			// The pause is short, so that the other queues are checked within 2 s, including the wait itself.
			pause(ctx, retryPause(min(failures, 2)), nil)
			failures++
			continue
		}
		if failures > 0 { // a failed call may have taken a poke whose reply was lost
			t.schedule.pokeAll(time.Now())
		}
		failures = 0
	}
}

// rotated returns the queues, starting with another one each turn. Redis
// answers with the first list that has an item, so a fixed order could starve
// the last ones.
func rotated(queues []string, turn int) []string {
	n := turn % len(queues)
	return slices.Concat(queues[n:], queues[:n])
}

func (t *term) awaitPoke(ctx context.Context, queues []string) error {
	call, cancel := context.WithTimeout(ctx, pokeWait+pokePatience)
	defer cancel()
	q, err := store.Of(t.s.o.Poke).WaitForDue(call, queues, pokeWait)
	t.s.record(ctx, "wait for a poke", err)
	if current := t.s.term.Load(); err == nil && q != "" && current != nil {
		if current.schedule.poke(q, time.Now()); q == store.FlowsName {
			current.flows.Poke()
			t.pauseIfFlowsPour(ctx)
		}
	}
	return err
}
