package flows

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

const (
	maxHints = 20_000 // in memory; further ones wait in their streams
	// readFor bounds a blocking read, which cannot be interrupted. The end of a term and the first
	// flow of another queue wait for it.
	readFor = 200 * time.Millisecond
	// collectFor is how long a flow with many open jobs waits for a page of hints. A pass for every
	// few ends would cost Redis more than the jobs do.
	collectFor = 25 * time.Millisecond
)

// endReader collects the announced ends of the jobs of flows, as hints for passes. It reads each
// stream from its start, which is at most about 10 minutes back.
type endReader struct {
	store     *store.Store
	wake      chan struct{} // of the runner
	poked     chan struct{} // one slot: a flow has started, or runs again
	taken     chan struct{} // one slot: there is room for hints
	positions map[string]string
	listed    time.Time // when the queues were read
	busy      bool      // a flow was running then

	mu         sync.Mutex // guards all below
	hints      map[string][]string
	order      []string // the keys of hints, in the order of their turns
	count      int
	collecting map[string]bool     // flows that wait for a page of hints
	postponed  map[string][]string // the hints of failed passes
	resumeAt   time.Time
}

func newEndReader(s *store.Store, wake chan struct{}) *endReader {
	return &endReader{
		store: s, wake: wake, poked: make(chan struct{}, 1), taken: make(chan struct{}, 1),
		hints: map[string][]string{}, collecting: map[string]bool{}, postponed: map[string][]string{},
	}
}

// run reads until ctx ends. While no flow runs it reads once a second.
func (e *endReader) run(ctx context.Context, report func(error)) {
	for ctx.Err() == nil {
		wait := readFor
		if !e.busy {
			wait = -1
		}
		n, err := e.read(ctx, wait)
		switch {
		case err != nil && store.Cause(err) == "refused": // the rights to streams are optional, and scans find all ends
			sleep(ctx, time.Minute, nil)
		case err != nil:
			report(err)
			sleep(ctx, retryEvery, nil)
		case n == 0 && !e.busy:
			sleep(ctx, time.Second, e.poked)
			e.listed = time.Time{}
		}
		for e.isFull() && sleep(ctx, retryEvery, e.taken) {
		}
	}
}

// read reads the streams once, and returns how many ends they had. With a negative wait it does not block.
func (e *endReader) read(ctx context.Context, wait time.Duration) (int, error) {
	select {
	case <-e.poked:
		e.listed = time.Time{}
	default:
	}
	if wait < 0 || time.Since(e.listed) > time.Second {
		if err := e.list(ctx); err != nil {
			return 0, err
		}
	}
	if len(e.positions) == 0 {
		return 0, nil
	}
	ends, err := e.store.ReadEnds(ctx, e.positions, wait)
	e.addEnds(ends)
	return len(ends), err
}

// list reads the queues of all flows.
func (e *endReader) list(ctx context.Context) error {
	pipe := e.store.Redis.Pipeline()
	names, running := pipe.SMembers(ctx, e.store.Keys.Flow("", "queues")), pipe.ZCard(ctx, e.store.Keys.Flow("", "running"))
	if _, err := pipe.Exec(ctx); err != nil {
		return store.WrapError("list the queues of flows", err)
	}
	positions := make(map[string]string, len(names.Val()))
	for _, name := range names.Val() {
		if positions[name] = e.positions[name]; positions[name] == "" {
			positions[name] = "0"
		}
	}
	e.positions, e.listed, e.busy = positions, time.Now(), running.Val() > 0 && len(positions) > 0
	return nil
}

// add gives a flow a turn, with or without hints.
func (e *endReader) add(uid string, ids ...string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.addLocked(uid, ids); !e.waits(uid) {
		notify(e.wake)
	}
}

// addEnds adds all hints at once, so that a pass does not start with only the first of them.
func (e *endReader) addEnds(ends []store.End) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, end := range ends {
		uid, _, ok := store.FlowOfJob(end.ID)
		if !ok {
			continue
		}
		e.addLocked(uid, []string{end.ID})
		if !e.waits(uid) {
			notify(e.wake)
		}
	}
}

// hurry is add for a flow that must not wait for a page of hints.
func (e *endReader) hurry(uid string, ids []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.collecting, uid)
	e.addLocked(uid, ids)
}

// collect delays the next turn of a flow until it has a page of hints or is due, at most by collectFor.
func (e *endReader) collect(uid string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.collecting[uid] {
		return
	}
	e.collecting[uid] = true
	time.AfterFunc(collectFor, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.collecting, uid)
		notify(e.wake)
	})
}

func (e *endReader) waits(uid string) bool {
	return e.collecting[uid] && len(e.hints[uid]) < flowrules.PageJobs
}

func (e *endReader) addLocked(uid string, ids []string) {
	if _, known := e.hints[uid]; !known {
		e.order = append(e.order, uid)
	}
	e.hints[uid], e.count = append(e.hints[uid], ids...), e.count+len(ids)
}

// postpone keeps the hints of a failed pass for a later one. It drops those over a page, so that a
// flow which always fails does not take the room of others.
func (e *endReader) postpone(uid string, ids []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.postponed) == 0 {
		e.resumeAt = time.Now().Add(retryEvery)
	}
	if ids = append(e.postponed[uid], ids...); len(ids) > 0 && len(e.postponed) < maxHints {
		e.postponed[uid] = ids[:min(len(ids), flowrules.PageJobs)]
	}
}

// next returns the flow whose turn it is, apart from the keys of busy.
func (e *endReader) next(busy map[string]bool) (uid string, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.postponed) > 0 && time.Now().After(e.resumeAt) {
		for uid, ids := range e.postponed {
			e.addLocked(uid, ids)
		}
		clear(e.postponed)
	}
	for _, uid := range e.order {
		if _, isBusy := busy[uid]; !isBusy && !e.waits(uid) {
			return uid, true
		}
	}
	return "", false
}

// take ends the turn of a flow, and returns a page of its hints. With more it gets another turn.
func (e *endReader) take(uid string) []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	ids, known := e.hints[uid]
	if !known {
		return nil
	}
	at, n := slices.Index(e.order, uid), min(len(ids), flowrules.PageJobs)
	e.order = slices.Delete(e.order, at, at+1)
	e.count -= len(ids)
	delete(e.hints, uid)
	if n < len(ids) {
		e.addLocked(uid, ids[n:])
	}
	notify(e.taken)
	return ids[:n:n]
}

func (e *endReader) isFull() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.count >= maxHints
}
