package sweeper

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// Once a session (one life of a node) is marked dead, its active jobs must return to their queues, so that other
// nodes can run them. That is called recovery. The registry, which lists all queues and dead sessions, is read here
// too.
//
// A recovery has two steps. First the session is marked as gone in each queue, so that it cannot claim more jobs
// even if its node still runs. Then its jobs are listed, and moved in batches.
//
// Suppose that a namespace has 1,000 queues, and the dead node has served 3 of them. These 3 are handled at once.
// The other 997 go into a backlog, which is handled while no other dead session waits.

const (
	registryEvery = time.Second // the time between two reads of the registry
	queuesAtOnce  = 4           // how many queues are handled at the same time
)

// recover returns the jobs of dead sessions to their queues until ctx ends.
// Sessions that this node has marked dead or has seen silent are handled at
// once, others within a second.
func (t *term) recover(ctx context.Context) {
	var taken map[string]bool // dead sessions that were handled; nil before the first list
	var listed time.Time
	var backlog recoveryBacklog
	for t.isCurrent(ctx, recovering) {
		isDue := t.dead.isRegistryDue.Swap(false)
		if now := time.Now(); isDue || listed.IsZero() || now.Sub(listed) >= registryEvery {
			taken, listed = t.readRegistry(ctx, taken), now
		}
		queues := t.schedule.queues()
		if len(queues) == 0 { // not known yet
			pause(ctx, registryEvery, nil)
			continue
		}
		for _, session := range t.dead.take() {
			if taken != nil {
				taken[session] = true
			}
			t.recoverSession(ctx, session, queues, &backlog)
		}
		for _, one := range t.dead.takeRechecks() {
			backlog.add(one.session, one.queues)
		}
		t.recoverBacklog(ctx, &backlog, listed.Add(registryEvery))
		pause(ctx, min(registryEvery, backlog.wait(time.Now())), t.dead.wake)
	}
}

// recoveryBacklog lists the queues in which a dead session still has to be handled. Most of them are queues that
// the session has never used, so they can wait. In the others a call has failed, and is retried after a pause.
type recoveryBacklog struct {
	items    []backlogItem
	failed   []backlogItem // retried at the time next
	next     time.Time
	failures int // how many tries in a row have failed
}

type backlogItem struct {
	session string
	queues  []string
}

// add splits the queues into items of 20, so that the work on the backlog can be interrupted often.
func (b *recoveryBacklog) add(session string, queues []string) {
	for some := range slices.Chunk(queues, 5*queuesAtOnce) {
		b.items = append(b.items, backlogItem{session, some})
	}
}

func (b *recoveryBacklog) addFailed(one backlogItem, now time.Time) {
	if len(b.failed) == 0 {
		b.next = now.Add(retryPause(b.failures))
		b.failures++
	}
	b.failed = append(b.failed, one)
}

// wait returns how long there is nothing to do.
func (b *recoveryBacklog) wait(now time.Time) time.Duration {
	switch {
	case len(b.items) > 0:
		return 0
	case len(b.failed) > 0:
		return max(b.next.Sub(now), 0)
	}
	return registryEvery
}

// take returns the next item. Failed items come first once their pause is over, because their queues are more
// likely to hold jobs.
func (b *recoveryBacklog) take(now time.Time) (one backlogItem, ok bool) {
	if len(b.failed) > 0 && !now.Before(b.next) {
		b.items, b.failed = append(b.failed, b.items...), nil
	}
	if len(b.items) > 0 {
		one, b.items = b.items[0], b.items[1:]
		return one, true
	}
	if len(b.failed) == 0 {
		b.failures = 0
	}
	return backlogItem{}, false
}

// recoverSession recovers the jobs of a session in the queues that it has used. It adds the other queues to the
// backlog, so that the next dead session need not wait for them.
func (t *term) recoverSession(ctx context.Context, session string, queues []string, backlog *recoveryBacklog) {
	known := t.s.store.QueuesJoined(ctx, session, queues)
	held, untouched, failed := t.markAndList(ctx, session, known)
	var culprit jobdata.JobRef
	// Only a complete list shows which job has caused the crash. Otherwise the wrong job could be blamed.
	if untouched {
		culprit = t.s.store.Culprit(ctx, held)
		defer t.countCrash(ctx, session, held)()
	}
	sum, more := t.moveJobs(ctx, session, held, culprit)
	t.logRecovered(session, sum)
	if failed = append(failed, more...); len(failed) > 0 {
		backlog.addFailed(backlogItem{session, failed}, time.Now())
	}
	if len(failed) == 0 || sum.Jobs() > 0 {
		t.noteRecovery(ctx, session, sum)
	}
	backlog.add(session, slices.DeleteFunc(slices.Clone(queues), func(q string) bool { return slices.Contains(known, q) }))
}

// countCrash tells the circuit breakers which jobs a dead node was running. That should happen before these jobs
// move, but must not delay them for long. So countCrash returns after at most 50 ms, and the function that it
// returns waits for the end of the call.
func (t *term) countCrash(ctx context.Context, session string, held map[string][]string) (wait func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		t.s.record(ctx, "count a crash", breakerstore.Of(t.s.o.Space).CountCrash(ctx, jobdata.NodeName(session), held))
	}()
	pause(ctx, 50*time.Millisecond, done)
	return func() { <-done }
}

// recoverBacklog works on the backlog until it is empty, until another session is dead, or until it is time to read
// the registry.
func (t *term) recoverBacklog(ctx context.Context, backlog *recoveryBacklog, due time.Time) {
	for t.isCurrent(ctx, recovering) {
		one, ok := backlog.take(time.Now())
		if !ok {
			return
		}
		held, _, failed := t.markAndList(ctx, one.session, one.queues)
		sum, more := t.moveJobs(ctx, one.session, held, jobdata.JobRef{})
		if sum.Jobs() > 0 {
			t.logRecovered(one.session, sum)
			t.noteRecovery(ctx, one.session, sum)
		}
		now := time.Now()
		if failed = append(failed, more...); len(failed) > 0 {
			backlog.addFailed(backlogItem{one.session, failed}, now)
		}
		if t.dead.any() || t.dead.isRegistryDue.Load() || !now.Before(due) {
			return
		}
	}
}

// readRegistry reads the list of queues, and the sessions that are marked dead. The argument "taken" is the set of
// dead sessions that were already handled, and the result replaces it.
//
// The first list of a term contains the dead sessions of a whole day. They are not recovered one by one, because
// the first survey of each queue finds the jobs that they still hold.
func (t *term) readRegistry(ctx context.Context, taken map[string]bool) map[string]bool {
	queues, condemned, features, err := t.s.store.RegistryAndFeatures(ctx)
	t.s.record(ctx, "read the registry", err)
	if err != nil {
		return taken
	}
	t.schedule.set(queues, time.Now())
	t.setScheduleVersion(features.Schedules)
	if features.Flows {
		t.noteFlows()
	}
	known := make(map[string]bool, len(condemned)) // a new map, since Redis forgets old sessions too
	for session := range condemned {
		switch {
		case taken == nil || taken[session]:
			known[session] = true
		case session != t.s.o.Session:
			t.dead.add(session)
		}
	}
	return known
}

// markAndList marks a dead session as gone in some queues, so that it can claim nothing more, and returns its jobs
// by queue. The result "untouched" says that no sweeper has marked the session there before and that no call has
// failed, so that the list is complete. "failed" lists the queues in which a call has failed.
func (t *term) markAndList(ctx context.Context, session string, queues []string) (held map[string][]string, untouched bool, failed []string) {
	var mu sync.Mutex
	held, untouched = map[string][]string{}, true
	failed = forEachQueue(queues, func(q string) error {
		marked, err := t.reclaim(ctx, q, session, nil, jobdata.JobRef{})
		var ids []string
		if err == nil {
			ids, err = t.heldBy(ctx, q, session)
		}
		if len(ids) > 0 && t.s.o.TakeOver != nil {
			ids, err = t.takeOver(ctx, q, session, ids)
		}
		mu.Lock()
		defer mu.Unlock()
		held[q], untouched = ids, untouched && err == nil && !marked.Known
		return err
	})
	return held, untouched, failed
}

func (t *term) heldBy(ctx context.Context, q, session string) (ids []string, err error) {
	for id, err := range t.s.store.HeldBy(ctx, q, session) {
		if err != nil {
			t.s.recordIn(ctx, "list held jobs", q, err)
			return nil, err
		}
		ids = append(ids, id)
	}
	t.s.failures.clear("list held jobs", q)
	return ids, nil
}

// takeOver offers the jobs of a dead session to Options.TakeOver, which keeps the jobs that pull workers still run.
// It returns the other jobs.
func (t *term) takeOver(ctx context.Context, q, session string, ids []string) ([]string, error) {
	rest, err := t.s.o.TakeOver(ctx, q, ids)
	if t.s.recordIn(ctx, "take over leases", q, err); err != nil {
		return nil, err
	}
	if len(rest) < len(ids) {
		t.dead.noteTakeover(session)
	}
	return rest, nil
}

// moveJobs moves the jobs that markAndList found, and returns the queues where
// that failed.
func (t *term) moveJobs(ctx context.Context, session string, held map[string][]string, culprit jobdata.JobRef) (sum sweepstore.Reclaimed, failed []string) {
	var mu sync.Mutex
	failed = forEachQueue(slices.Sorted(maps.Keys(held)), func(q string) error {
		for ids := range slices.Chunk(held[q], sweepstore.ReclaimBatch) {
			got, err := t.reclaim(ctx, q, session, ids, culprit)
			if err != nil {
				return err
			}
			mu.Lock()
			sum.Waiting += got.Waiting
			sum.Delayed += got.Delayed
			sum.Dead += got.Dead
			sum.Cancelled += got.Cancelled
			mu.Unlock()
		}
		return nil
	})
	return sum, failed
}

// forEachQueue runs do for each queue, a few at a time, and returns the queues
// where it failed.
func forEachQueue(queues []string, do func(q string) error) (failed []string) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	slot := make(chan struct{}, queuesAtOnce)
	for _, q := range queues {
		slot <- struct{}{}
		wg.Go(func() {
			defer func() { <-slot }()
			if err := do(q); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, q)
			}
		})
	}
	wg.Wait()
	return failed
}

// reclaim moves one batch of a dead session's jobs. Without ids, it only marks the session as gone in the queue.
func (t *term) reclaim(ctx context.Context, q, session string, ids []string, culprit jobdata.JobRef) (got sweepstore.Reclaimed, err error) {
	if !t.isCurrent(ctx, recovering) {
		return got, context.Cause(ctx)
	}
	err = t.callWithEpoch(ctx, "reclaim", q, func(epoch int64) (err error) {
		got, err = t.s.store.ReclaimBlaming(ctx, culprit, q, epoch, session, jobdata.NodeName(session), ids)
		return err
	})
	if err != nil {
		return got, err
	}
	t.s.count.reclaimed.Add(int64(got.Jobs()))
	for _, id := range got.DeadIDs {
		t.s.o.Log.Warn().Str("job", id).Str("queue", q).Str("of", jobdata.NodeName(session)).
			Str("reason", "stalled").Msg("job dead: its node died in its last attempt")
	}
	return got, nil
}

func (t *term) logRecovered(session string, sum sweepstore.Reclaimed) {
	node, n := jobdata.NodeName(session), sum.Jobs()
	if n == 0 {
		t.s.o.Log.Debug().Str("of", node).Str("session", session).Msgf("node %s had no jobs to recover", node)
		return
	}
	t.s.o.Log.Info().Str("of", node).Str("session", session).Int("jobs", n).
		Int("waiting", sum.Waiting).Int("delayed", sum.Delayed).Int("dead", sum.Dead).Int("cancelled", sum.Cancelled).
		Msgf("recovered %d jobs of node %s", n, node)
}

// deadSessions lists the dead sessions whose jobs must be recovered, in order
// of arrival.
type deadSessions struct {
	wake          chan struct{}
	isRegistryDue atomic.Bool // the registry may list a session that is missing here

	mu        sync.Mutex
	sessions  []string
	takenOver map[string]time.Time // dead sessions whose jobs were taken over, and when that last happened
	rechecks  []backlogItem
}

func newDeadSessions() *deadSessions {
	return &deadSessions{wake: make(chan struct{}, 1), takenOver: map[string]time.Time{}}
}

// noteTakeover records that jobs of a dead session were taken over. These jobs keep their tokens, so later surveys
// will still find the session among the holders of jobs.
func (d *deadSessions) noteTakeover(session string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.takenOver, func(_ string, seen time.Time) bool { return time.Since(seen) > time.Hour })
	d.takenOver[session] = time.Now()
}

// recheck reports whether jobs of a dead session were taken over. If so, it plans another look at the session's
// jobs in this one queue. A whole recovery would visit all queues, and would record the death again.
func (d *deadSessions) recheck(session, q string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, known := d.takenOver[session]
	if known {
		d.rechecks = append(d.rechecks, backlogItem{session, []string{q}})
		notify(d.wake)
	}
	return known
}

func (d *deadSessions) takeRechecks() (all []backlogItem) {
	d.mu.Lock()
	defer d.mu.Unlock()
	all, d.rechecks = d.rechecks, nil
	return all
}

func (d *deadSessions) add(session string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Contains(d.sessions, session) {
		d.sessions = append(d.sessions, session)
	}
	notify(d.wake)
}

// askForRegistry makes recover read the registry now.
func (d *deadSessions) askForRegistry() {
	d.isRegistryDue.Store(true)
	notify(d.wake)
}

// any reports whether the list has a session.
func (d *deadSessions) any() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.sessions) > 0
}

func (d *deadSessions) take() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := d.sessions
	d.sessions = nil
	return all
}
