package measure

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// A fast result is worthless if jobs were lost or ran twice on the way. So each job of a bench carries a number in
// its payload, and a ledger counts how often each number reaches a handler. The measures also use the ledger to
// wait, for example until 100,000 handlers have started. Counting normally takes no lock, so that it does not slow
// down what is being measured.

// ledger records which job numbers Redis accepted, and how often each reached a handler. Its methods are safe for
// concurrent use, except that two calls of accept must not share a number.
type ledger struct {
	accepted []bool
	starts   []atomic.Uint32 // by number
	unknown  atomic.Int64    // payloads that carry no number of this ledger
	handled  atomic.Int64    // all starts of handlers, including repeats

	mu    sync.Mutex
	marks []mark
	next  atomic.Int64 // the lowest count among marks; MaxInt64 if there are none
}

// mark is a pending wait: ch is closed when the number of started handlers reaches at.
type mark struct {
	at int64
	ch chan struct{}
}

func newLedger(jobs int) *ledger {
	l := &ledger{accepted: make([]bool, jobs), starts: make([]atomic.Uint32, jobs)}
	l.next.Store(math.MaxInt64)
	return l
}

// accept records that Redis accepted job n.
func (l *ledger) accept(n int) { l.accepted[n] = true }

// start records that a handler got a payload.
func (l *ledger) start(payload []byte) { l.startNumber(numberIn(payload, len(l.starts))) }

func (l *ledger) startNumber(n int) {
	if n < 0 || n >= len(l.starts) {
		l.unknown.Add(1)
		return
	}
	l.starts[n].Add(1)
	l.count(1)
}

// count adds n starts, and closes the marks that are reached by them.
func (l *ledger) count(n int64) {
	if total := l.handled.Add(n); total >= l.next.Load() {
		l.reached(total)
	}
}

func (l *ledger) reached(total int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next, rest := int64(math.MaxInt64), l.marks[:0]
	for _, m := range l.marks {
		if m.at <= total {
			close(m.ch)
			continue
		}
		next, rest = min(next, m.at), append(rest, m)
	}
	l.marks = rest
	l.next.Store(next)
}

// reach returns a channel that is closed as soon as the given number of handlers has started.
func (l *ledger) reach(handlers int) <-chan struct{} {
	m := mark{int64(handlers), make(chan struct{})}
	l.mu.Lock()
	l.marks = append(l.marks, m)
	l.next.Store(min(l.next.Load(), m.at))
	l.mu.Unlock()
	// This call covers earlier starts. count covers later starts, because it reads next after it has added.
	l.reached(l.handled.Load())
	return m.ch
}

// verdict is what the ledger finds.
type verdict struct {
	jobs     int // accepted
	lost     int // accepted and never started
	repeated int // started more than once
	unknown  int // started but never enqueued
}

func (v verdict) exact() bool { return v.lost+v.repeated+v.unknown == 0 }

func (v verdict) String() string {
	return fmt.Sprintf("of %d jobs %d were lost, %d started more than once, %d were never enqueued", v.jobs, v.lost, v.repeated, v.unknown)
}

// judge compares what was accepted with what was started.
func (l *ledger) judge() verdict {
	v := verdict{unknown: int(l.unknown.Load())}
	for n, accepted := range l.accepted {
		starts := l.starts[n].Load()
		if accepted {
			v.jobs++
		}
		switch {
		case accepted && starts == 0:
			v.lost++
		case !accepted && starts > 0:
			v.unknown++
		case starts > 1:
			v.repeated++
		}
	}
	return v
}

// tally returns how often each job has started, as one byte for each number, capped at 255. A child process sends
// this to the bench.
func (l *ledger) tally() []byte {
	t := make([]byte, len(l.starts))
	for n := range t {
		t[n] = byte(min(l.starts[n].Load(), math.MaxUint8))
	}
	return t
}

// add merges the tally of a child process. It leaves handled alone, because count has already added these starts as
// the child reported them.
func (l *ledger) add(tally []byte, unknown int64) {
	for n, starts := range tally[:min(len(tally), len(l.starts))] {
		l.starts[n].Add(uint32(starts))
	}
	l.unknown.Add(unknown)
}

// handle is a handler that only records the start of its job.
func (l *ledger) handle(_ context.Context, job *queue.Job[[]byte]) error {
	l.start(job.In)
	return nil
}

// decode is a handler that decodes its payload into a struct.
func (l *ledger) decode(_ context.Context, job *queue.Job[[]byte]) error {
	m := mail{N: -1}
	err := json.Unmarshal(job.In, &m)
	l.startNumber(m.N)
	return err
}

// stopwatch is a ledger that also records when the handler of each job first started.
type stopwatch struct {
	*ledger
	mu    sync.Mutex
	first []start // by number
}

// start is the first start of a handler for a job.
type start struct {
	at    time.Time // zero if the job never started
	due   time.Time
	fence int64
}

func newStopwatch(jobs int) *stopwatch {
	return &stopwatch{ledger: newLedger(jobs), first: make([]start, jobs)}
}

// handle is a handler that only records the start of its job, with its time.
func (w *stopwatch) handle(ctx context.Context, job *queue.Job[[]byte]) error {
	s := start{time.Now(), job.DueAt, job.Fence}
	if n := numberIn(job.In, len(w.first)); n >= 0 {
		w.mu.Lock()
		if w.first[n].at.IsZero() {
			w.first[n] = s
		}
		w.mu.Unlock()
	}
	return w.ledger.handle(ctx, job)
}

// of returns the first start of job n.
func (w *stopwatch) of(n int) start {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.first[n]
}
