package sweeper

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
)

// The sweeper never gives up after an error: it retries the step, usually within a second, in each queue. During an
// outage of Redis, logging every error would flood the log. So the steps, such as "promote" or "trim", report their
// results here. This file decides which errors are logged, and remembers which steps are failing now, for
// Stats.Failing.

// noQueue is the queue of a step that does not work on a single queue.
const noQueue = ""

// record is recordIn for a step that does not work on a single queue.
func (s *Sweeper) record(ctx context.Context, step string, err error) {
	s.recordIn(ctx, step, noQueue, err)
}

// recordIn passes the result of a step in one queue to the failureTracker. It ignores errors after
// ctx has ended.
func (s *Sweeper) recordIn(ctx context.Context, step, q string, err error) {
	if err == nil {
		s.failures.clear(step, q)
	} else if ctx.Err() == nil {
		s.failures.report(step, q, err)
	}
}

// failureTracker logs errors without flooding the log. The first error of a
// step is logged at once, later ones after 1, 2, 4, 8 s and then every 15 s:
// seven lines in the first minute.
type failureTracker struct {
	log    zerolog.Logger
	errors atomic.Int64

	mu    sync.Mutex // guards all below
	steps map[string]*failure
}

// failure is the state of one step that has failed.
type failure struct {
	lastLog, lastError time.Time     // when it was last logged, and when it last failed
	logPause           time.Duration // the pause until the next log line
	notLogged          int           // errors since the last log line

	queues map[string]queueError // the queues in which the step has failed and not succeeded since
}

// queueError is the last error of a step in one queue.
type queueError struct {
	text string
	at   time.Time
}

const (
	firstLogPause = time.Second
	maxLogPause   = 15 * time.Second
	quietEnough   = 5 * time.Second  // an error after so long without errors is logged at once
	staleAfter    = 10 * time.Second // a step whose last error is this old is taken to be no longer retried
)

// due records an error, and reports whether it should be logged now.
func (f *failure) due(now time.Time) bool {
	fresh := now.Sub(f.lastError) >= quietEnough && now.Sub(f.lastLog) >= firstLogPause
	f.lastError = now
	switch {
	case fresh:
		f.logPause = firstLogPause
	case now.Sub(f.lastLog) >= f.logPause:
		f.logPause = min(2*f.logPause, maxLogPause)
	default:
		return false
	}
	f.lastLog = now
	return true
}

func newFailureTracker(log zerolog.Logger) *failureTracker {
	return &failureTracker{log: log, steps: map[string]*failure{}}
}

// report counts and logs an error of a step that will be retried.
func (t *failureTracker) report(step, q string, err error) {
	t.errors.Add(1)
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.steps[step]
	if f == nil {
		f = &failure{queues: map[string]queueError{}}
		t.steps[step] = f
	}
	f.queues[q] = queueError{err.Error(), time.Now()}
	if !f.due(time.Now()) {
		f.notLogged++
		return
	}
	maps.DeleteFunc(f.queues, func(_ string, e queueError) bool { return time.Since(e.at) > staleAfter }) // removed queues
	line := t.log.Warn().Err(err).Str("step", step)
	if f.notLogged > 0 {
		line = line.Int("more", f.notLogged)
	}
	line.Msg("a step of the sweeper failed; trying again")
	f.notLogged = 0
}

// clear records that a step has succeeded in a queue. It may still fail in others.
func (t *failureTracker) clear(step, q string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f := t.steps[step]; f != nil {
		delete(f.queues, q)
	}
}

// clearAll forgets all failures, since the term is over.
func (t *failureTracker) clearAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.steps {
		clear(f.queues)
	}
}

// failing lists the steps that fail now, each with its last error. It leaves out a step whose last error is over 10
// s old, because that step is no longer retried. For example, the session that it tried to mark dead may have
// returned.
func (t *failureTracker) failing() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var now []string
	for step, f := range t.steps {
		var last queueError
		for _, e := range f.queues {
			if e.at.After(last.at) {
				last = e
			}
		}
		if time.Since(last.at) <= staleAfter {
			now = append(now, step+": "+last.text)
		}
	}
	slices.Sort(now)
	return strings.Join(now, "; ")
}
