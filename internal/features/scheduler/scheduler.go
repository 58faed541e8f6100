// Package scheduler fires the ticks of schedules. A tick is a time at which a schedule is due. To fire a tick
// means to record it in Redis and to enqueue its job, which is called a run. The sweeper (the node that does
// the cluster's housekeeping) calls Scheduler.Step in a loop, and queuetest calls Step when its clock moves. A
// Checker finds the schedules that need an operator.
//
// Redis stores the schedules and the last tick of each schedule, and only the clock of Redis counts. A
// Scheduler keeps a copy of that state only to plan its calls. lua/fire.lua accepts a tick only from a caller
// that names the previous tick correctly, so any call may be repeated, and two Schedulers may run at once.
//
// Each step first reads the version of the schedules, which changes with every edit. So after a pause or a
// removal, only a tick that was already due can still fire.
package scheduler

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// This file contains one step of the loop. Suppose that an hourly schedule last fired at 01:00. The step at
// 01:59:59.6 finds nothing due, and tells its caller to wait 0.4 s. The next step asks Redis to fire "02:00,
// after 01:00". If another sweeper has just fired that tick, Redis refuses, and replies that the last tick is
// 02:00. In both cases the Scheduler then waits for 03:00.
//
// ticks.go decides which ticks a due schedule gets. apps.go stores the schedules that nodes declare.

const (
	// maxWait is the longest time between two steps, so that a jump of the clock of Redis is noticed soon. A
	// step that has taken this long also leaves the remaining queues to the next step.
	maxWait = time.Second
	// refreshEvery is how often the last ticks are read again. Redis can lose a tick and its job in a failover,
	// and the tick must then fire again.
	refreshEvery = 10 * time.Second
	// retryAfter is how long the ticks of a queue wait after an error. The other queues are served meanwhile.
	retryAfter = 250 * time.Millisecond
	// maxAhead is the longest time that a schedule waits for a clock that was set back. After a larger jump,
	// the schedule starts again from the new time: see entry.ahead.
	maxAhead = 24 * time.Hour
)

// Counters are the numbers for metrics. Successive Schedulers can share them.
type Counters struct {
	Fired, Missed, Skipped atomic.Int64 // the numbers of ticks with each outcome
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

	version    string // the version of the schedules that load has last read
	records    map[string]schedulestore.ScheduleRecord
	entries    []*entry             // the active schedules, sorted by name
	refreshed  time.Time            // when their last ticks were read
	registered map[string]bool      // the queues that fire has registered in Redis since that read
	failed     map[string]time.Time // when a call to a queue last failed
	served     map[string]time.Time // when a step last served each queue: see inTurn
	warned     map[string]bool      // the warnings that were already logged
	apps       apps
}

// New returns a Scheduler, and resets the gauges in count, which an earlier Scheduler may have set. It does not
// call Redis.
func New(c *queue.Client, log zerolog.Logger, count *Counters) *Scheduler {
	count.Active.Store(0)
	count.Overdue.Store(0)
	count.InUse.Store(false)
	return &Scheduler{
		client: c, store: schedulestore.Of(c), log: log, count: count,
		records: map[string]schedulestore.ScheduleRecord{}, served: map[string]time.Time{}, warned: map[string]bool{},
	}
}

// Idle reports whether Step has nothing to do while the schedules have this version.
func (s *Scheduler) Idle(version string) bool {
	return version == s.version && len(s.entries) == 0 && !s.apps.unsettled
}

// Next returns the earliest tick of any schedule that has not fired yet, or the zero time if there is none.
func (s *Scheduler) Next() (next time.Time) {
	for _, e := range s.entries {
		isEarlier := !e.next.IsZero() && e.next.Before(next) // a schedule may have no further tick
		if next.IsZero() || isEarlier {
			next = e.next
		}
	}
	return next
}

// Step brings the copy of the schedules up to date, stores the schedules that nodes declare, and fires a
// bounded number of due ticks. It returns how long the caller should wait before the next step, also together
// with an error. That time is 0 if more work is left.
//
// epoch is the number of the sweeper's term. If a queue has seen a higher epoch, another sweeper has taken
// over, and Step stops with a store.FencedError. After any other error of a queue, Step goes on with the other
// queues.
func (s *Scheduler) Step(ctx context.Context, epoch int64) (time.Duration, error) {
	version, now, err := s.store.ScheduleVersion(ctx)
	began := time.Now()
	loads := err == nil && version != s.version
	if loads {
		err = s.load(ctx)
	}
	if err != nil {
		return retryAfter, err
	}
	refresh := time.Since(s.refreshed) >= refreshEvery
	if refresh {
		s.refresh(ctx)
	}
	// Deploy before firing, because after an outage a schedule must not catch up on its ticks if the new
	// version of its app has dropped that schedule.
	changed, err := s.deploy(ctx)
	byQueue := s.due(now, changed)
	for _, q := range s.inTurn(byQueue) {
		due := byQueue[q]
		s.served[q] = time.Now()
		if refresh || loads {
			due = slices.DeleteFunc(due, func(e *entry) bool { return s.mayBeRemoved(ctx, e) })
		}
		failure := s.fire(ctx, q, epoch, due, now)
		if _, fenced := errors.AsType[*store.FencedError](failure); fenced {
			return retryAfter, failure
		}
		if failure != nil {
			s.failed[q] = time.Now()
			err = failure
		}
		if time.Since(began) > maxWait { // calls are slow; the next step serves the other queues
			break
		}
	}
	wait := s.wait(now)
	// The ticks of a changed app were left out above, so the next step should load its schedules at once.
	// After an error the caller waits all the same, so that it does not retry in a tight loop.
	shouldReload := changed != nil && err == nil
	if wait > 0 && !shouldReload {
		return max(wait-time.Since(began), time.Nanosecond), err
	}
	return 0, err
}

// load brings the copy of the schedules up to date after their version has changed. A schedule that is the same as
// before keeps its entry, so only the changed ones are parsed, and have their last ticks read.
func (s *Scheduler) load(ctx context.Context) error {
	changes, err := s.store.ChangesSince(ctx, s.version)
	if err != nil {
		return err
	}
	sets, err := s.store.SetIDs(ctx)
	if err != nil {
		return err
	}
	for name := range s.records {
		if _, exists := changes.Records[name]; changes.IsAll && !exists {
			changes.Records[name] = schedulestore.ScheduleRecord{}
		}
	}
	maps.DeleteFunc(changes.Records, func(name string, r schedulestore.ScheduleRecord) bool { return reflect.DeepEqual(r, s.records[name]) })
	var added []*entry
	for _, name := range slices.Sorted(maps.Keys(changes.Records)) {
		r := changes.Records[name]
		if r.Name == "" {
			delete(s.records, name)
			continue
		}
		s.records[name] = r
		if e := s.entryFor(r); e != nil {
			added = append(added, e)
		}
	}
	s.entries = slices.DeleteFunc(s.entries, func(e *entry) bool { _, hasChanged := changes.Records[e.Name]; return hasChanged })
	s.entries = append(s.entries, added...)
	slices.SortFunc(s.entries, func(a, b *entry) int { return cmp.Compare(a.Name, b.Name) })
	if changes.IsAll { // Redis may have lost data, so Step must read all last ticks
		s.refreshed = time.Time{}
	} else {
		s.readLastTicks(ctx, added)
	}
	s.version = changes.Version
	s.apps.reset(sets)
	s.count.InUse.Store(len(s.records)+len(sets) > 0)
	s.count.Active.Store(int64(len(s.entries)))
	return nil
}

// entryFor returns nil if the schedule is paused, or if its expression cannot be parsed.
func (s *Scheduler) entryFor(r schedulestore.ScheduleRecord) *entry {
	times, err := cron.Parse(r.Cron, r.Zone, time.UnixMilli(r.Start))
	if err != nil {
		s.warnOnce("schedule " + r.Name + " does not fire: " + err.Error())
		return nil
	}
	if r.Paused {
		return nil
	}
	if warning := cron.Warning(r.Cron); warning != "" {
		s.warnOnce("schedule " + r.Name + ": " + warning)
	}
	return &entry{ScheduleRecord: r, times: times}
}

// refresh reads the last tick of each active schedule from Redis, because a failover can lose a tick, which must
// then fire again.
//
// refresh also forgets which queues are registered, so that fire adds a queue to the list of queues again if it
// has been removed meanwhile. It empties s.failed too, whose entries matter only for retryAfter.
func (s *Scheduler) refresh(ctx context.Context) {
	s.readLastTicks(ctx, s.entries)
	s.refreshed = time.Now()
	s.registered, s.failed = map[string]bool{}, map[string]time.Time{}
}

// readLastTicks lets an entry keep its old last tick if the read fails. That is safe, because Fire refuses a wrong
// last tick and returns the right one, or else reports the error.
func (s *Scheduler) readLastTicks(ctx context.Context, entries []*entry) {
	records := make([]schedulestore.ScheduleRecord, len(entries))
	for i, e := range entries {
		records[i] = e.ScheduleRecord
	}
	for i, f := range s.store.LastTicks(ctx, records) {
		if f.Err != nil {
			f.Last = entries[i].last
		}
		entries[i].setLast(f.Last)
		entries[i].mustWait = false // Scheduler.restart must decide anew, because a run by hand ends the wait
	}
}

// mayBeRemoved reports whether the schedule of e may have been removed during this step, so that e must not
// fire.
//
// A step reads the version first and the last ticks later. A removal between the two reads deletes the last
// tick, so the schedule looks as if it had never fired, and all its past ticks seem due again. For an entry
// without a last tick, mayBeRemoved therefore reads the record again. A record that was removed or created anew
// has another From.
func (s *Scheduler) mayBeRemoved(ctx context.Context, e *entry) bool {
	if e.last != 0 {
		return false
	}
	r, err := s.store.Schedule(ctx, e.Name)
	return err != nil || r.From != e.From
}

// due returns the entries that this step should fire, by queue. The FireBatch entries with the oldest ticks
// choose the queues, so that a step stays short. Each of these queues then gets all its due entries, up to
// FireBatch, because one call to Redis fires them all. If 400 hosts have 25 entries due at midnight, that makes 400
// calls instead of 10,000. It leaves out an entry if:
//   - its queue waits after an error,
//   - deploy has just changed its app, so that the entry may be out of date, or
//   - no live node declares it, and its node may be restarting (see Wait).
func (s *Scheduler) due(now time.Time, changed []string) map[string][]*entry {
	var due []*entry
	for _, e := range s.entries {
		if e.until(now) <= 0 && s.pauseLeft(e.Queue) == 0 && !slices.Contains(changed, AppOf(e.App)) && !s.apps.waiting[e.Name] {
			due = append(due, e)
		}
	}
	slices.SortStableFunc(due, func(a, b *entry) int { return cmp.Compare(a.next.Unix(), b.next.Unix()) })
	byQueue := map[string][]*entry{}
	for i, e := range due {
		taken := len(byQueue[e.Queue])
		isChosen := i < schedulestore.FireBatch || taken > 0
		if isChosen && taken < schedulestore.FireBatch {
			byQueue[e.Queue] = append(byQueue[e.Queue], e)
		}
	}
	return byQueue
}

// inTurn returns the queues in the order in which a step serves them: first the queue that was served longest
// ago. If Redis is slow, a step serves only some queues, and a queue with a tick each second must not keep the
// other queues waiting for ever.
func (s *Scheduler) inTurn(byQueue map[string][]*entry) []string {
	maps.DeleteFunc(s.served, func(_ string, at time.Time) bool { return time.Since(at) > turnsKept })
	return slices.SortedFunc(maps.Keys(byQueue), func(a, b string) int { return s.served[a].Compare(s.served[b]) })
}

// turnsKept is how long s.served remembers a queue. It is longer than one round through all queues should take.
const turnsKept = 10 * time.Minute

// pauseLeft returns how much longer the ticks of a queue must wait after an error, or 0.
func (s *Scheduler) pauseLeft(q string) time.Duration {
	if at, failed := s.failed[q]; failed {
		return max(retryAfter-time.Since(at), 0)
	}
	return 0
}

// wait returns the time until some entry needs the next step, at most maxWait. It also stores in
// Counters.Overdue how late the oldest unhandled tick is. Schedules that wait for their node count for neither,
// because their ticks are left unfired on purpose.
func (s *Scheduler) wait(now time.Time) time.Duration {
	wait, overdue := maxWait, time.Duration(0)
	for _, e := range s.entries {
		if s.apps.waiting[e.Name] {
			continue
		}
		until := e.until(now)
		wait = min(wait, max(until, s.pauseLeft(e.Queue)))
		overdue = max(overdue, -until)
	}
	s.count.Overdue.Store(int64(overdue))
	return wait
}

// warnOnce logs a warning unless it was logged before, because every load or deploy finds the same faults
// again. The set of logged warnings is emptied when it grows too large, so that its memory is bounded.
func (s *Scheduler) warnOnce(text string) {
	if len(s.warned) > 2*schedulestore.MaxSchedules {
		clear(s.warned)
	}
	if !s.warned[text] {
		s.warned[text] = true
		s.log.Warn().Msg(text)
	}
}
