// Package scheduler fires the ticks of schedules. The sweeper calls it in a loop, and queuetest
// calls it when its clock moves. A Checker says which schedules need an operator.
//
// Redis has the schedules, the last tick of each, and the clock. A Scheduler keeps a copy only
// to plan its calls. lua/fire.lua accepts a tick only from a caller that knows the previous
// one, so any call may be repeated, and two Schedulers may run at once.
//
// Each step first reads the version of the schedules. So after a pause or a removal, only a
// tick that was already due can still fire.
package scheduler

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	// maxWait is the longest time between two steps. A step notices a jump of the clock.
	maxWait = time.Second
	// refreshEvery is how often the last ticks are read again, in case Redis has lost some.
	refreshEvery = 10 * time.Second
	// retryAfter is the pause of a queue after an error. Other queues go on meanwhile.
	retryAfter = 250 * time.Millisecond
	// maxAhead is how long a schedule waits for a clock that was set back.
	maxAhead = 24 * time.Hour
)

// Counters are the numbers for metrics. Successive Schedulers can share them.
type Counters struct {
	Fired, Missed, Skipped atomic.Int64 // ticks
	LastMissed             atomic.Int64 // when a tick was last given up, in Unix seconds
	Active                 atomic.Int64 // schedules that are neither paused nor broken
	Overdue                atomic.Int64 // time.Duration since the oldest tick that is not handled
	InUse                  atomic.Bool  // there are schedules, or nodes have declared some
}

// Scheduler fires the schedules of one namespace. It is not safe for concurrent use.
type Scheduler struct {
	client *queue.Client
	store  schedulestore.Store
	log    zerolog.Logger
	count  *Counters

	version    string
	records    map[string]schedulestore.ScheduleRecord
	entries    []*entry             // the active schedules, sorted by name
	refreshed  time.Time            // when their last ticks were read
	registered map[string]bool      // queues that were registered since then
	failed     map[string]time.Time // when a call to a queue last failed
	served     map[string]time.Time // when a step last turned to a queue
	warned     map[string]bool      // warnings that were logged
	apps       apps
}

// New returns a Scheduler. It makes no calls.
func New(c *queue.Client, log zerolog.Logger, count *Counters) *Scheduler {
	count.Active.Store(0)
	count.Overdue.Store(0)
	count.InUse.Store(false)
	return &Scheduler{client: c, store: schedulestore.Of(c.Store()), log: log, count: count, served: map[string]time.Time{}, warned: map[string]bool{}}
}

// Idle reports whether Step has nothing to do while the schedules have this version.
func (s *Scheduler) Idle(version string) bool {
	return version == s.version && len(s.entries) == 0 && !s.apps.unsettled
}

// Next returns the earliest tick that has not fired, or the zero time.
func (s *Scheduler) Next() (next time.Time) {
	for _, e := range s.entries {
		if next.IsZero() || !e.next.IsZero() && e.next.Before(next) {
			next = e.next
		}
	}
	return next
}

// Step fires a bounded number of due ticks. It returns the time until the next step, also with
// an error. That time is 0 if more work is left.
func (s *Scheduler) Step(ctx context.Context, epoch int64) (time.Duration, error) {
	version, now, err := s.store.ScheduleVersion(ctx)
	began := time.Now()
	if err == nil && version != s.version {
		err = s.load(ctx, version)
	}
	if err != nil {
		return retryAfter, err
	}
	refresh := time.Since(s.refreshed) >= refreshEvery
	if refresh {
		s.refresh(ctx)
	}
	// Apps come first: after an outage, a schedule that the new version has dropped must not fire.
	changed, err := s.deploy(ctx)
	byQueue := s.due(now, changed)
	for _, q := range s.inTurn(byQueue) {
		due := byQueue[q]
		s.served[q] = time.Now()
		if refresh {
			due = slices.DeleteFunc(due, func(e *entry) bool { return s.mayBeRemoved(ctx, e) })
		}
		failure := s.fire(ctx, q, epoch, due, now)
		if _, fenced := errors.AsType[*store.FencedError](failure); fenced {
			return retryAfter, failure
		}
		if failure != nil {
			s.failed[q], err = time.Now(), failure
		}
		if time.Since(began) > maxWait { // calls are slow; the next step serves the other queues
			break
		}
	}
	if wait := s.wait(now); wait > 0 && (changed == nil || err != nil) {
		return max(wait-time.Since(began), time.Nanosecond), err
	}
	return 0, err
}

// load reads all schedules.
func (s *Scheduler) load(ctx context.Context, version string) error {
	records, err := s.store.Schedules(ctx)
	if err != nil {
		return err
	}
	sets, err := s.store.SetIDs(ctx)
	if err != nil {
		return err
	}
	s.version, s.records, s.entries, s.refreshed = version, records, nil, time.Time{}
	s.apps.reset(sets)
	s.count.InUse.Store(len(records)+len(sets) > 0)
	for _, name := range slices.Sorted(maps.Keys(records)) {
		r := records[name]
		if times, err := cron.Parse(r.Cron, r.Zone, time.UnixMilli(r.Start)); err != nil {
			s.warnOnce("schedule " + name + " does not fire: " + err.Error())
		} else if !r.Paused {
			s.entries = append(s.entries, &entry{ScheduleRecord: r, times: times})
			if warning := cron.Warning(r.Cron); warning != "" {
				s.warnOnce("schedule " + name + ": " + warning)
			}
		}
	}
	s.count.Active.Store(int64(len(s.entries)))
	return nil
}

// refresh reads the last ticks. An entry keeps its value after an error: Fire corrects it, or
// reports the error.
func (s *Scheduler) refresh(ctx context.Context) {
	records := make([]schedulestore.ScheduleRecord, len(s.entries))
	for i, e := range s.entries {
		records[i] = e.ScheduleRecord
	}
	for i, f := range s.store.LastTicks(ctx, records) {
		if f.Err != nil {
			f.Last = s.entries[i].last
		}
		s.entries[i].setLast(f.Last)
	}
	s.refreshed, s.registered, s.failed = time.Now(), map[string]bool{}, map[string]time.Time{}
}

// mayBeRemoved is for a step that has read the last ticks after the version. A removal in between
// deletes the last tick, and all ticks of the schedule would seem due again.
func (s *Scheduler) mayBeRemoved(ctx context.Context, e *entry) bool {
	if e.last != 0 {
		return false
	}
	r, err := s.store.Schedule(ctx, e.Name)
	return err != nil || r.From != e.From
}

// due returns the entries that have been due for the longest time, by queue. It leaves out those
// of the changed apps, which are out of date, and those that wait for their node.
func (s *Scheduler) due(now time.Time, changed []string) map[string][]*entry {
	var due []*entry
	for _, e := range s.entries {
		if e.until(now) <= 0 && s.pauseLeft(e.Queue) == 0 && !slices.Contains(changed, AppOf(e.App)) && !s.apps.waiting[e.Name] {
			due = append(due, e)
		}
	}
	slices.SortStableFunc(due, func(a, b *entry) int { return cmp.Compare(a.next.Unix(), b.next.Unix()) })
	byQueue := map[string][]*entry{}
	for _, e := range due[:min(len(due), schedulestore.FireBatch)] {
		byQueue[e.Queue] = append(byQueue[e.Queue], e)
	}
	return byQueue
}

// inTurn returns the queues, first those that no step has turned to for the longest time. If calls are slow,
// a step serves only some, and queues that tick each second must not keep the others waiting.
func (s *Scheduler) inTurn(byQueue map[string][]*entry) []string {
	maps.DeleteFunc(s.served, func(_ string, at time.Time) bool { return time.Since(at) > turnsKept })
	return slices.SortedFunc(maps.Keys(byQueue), func(a, b string) int { return s.served[a].Compare(s.served[b]) })
}

// turnsKept is how long the turn of a queue is remembered. It is longer than any round of all queues should take.
const turnsKept = 10 * time.Minute

// pauseLeft returns how long a queue still pauses after an error.
func (s *Scheduler) pauseLeft(q string) time.Duration {
	if at, failed := s.failed[q]; failed {
		return max(retryAfter-time.Since(at), 0)
	}
	return 0
}

// wait returns the time until an entry needs a step, and updates Counters.Overdue.
func (s *Scheduler) wait(now time.Time) time.Duration {
	wait, overdue := maxWait, time.Duration(0)
	for _, e := range s.entries {
		if s.apps.waiting[e.Name] {
			continue
		}
		until := e.until(now)
		wait, overdue = min(wait, max(until, s.pauseLeft(e.Queue))), max(overdue, -until)
	}
	s.count.Overdue.Store(int64(overdue))
	return wait
}

func (s *Scheduler) warnOnce(text string) {
	if len(s.warned) > 2*schedulestore.MaxSchedules {
		clear(s.warned)
	}
	if !s.warned[text] {
		s.warned[text] = true
		s.log.Warn().Msg(text)
	}
}
