package flows

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file lets the sweeper notice within milliseconds that a job of a flow has ended. Each queue announces the
// ends of its jobs in a Redis stream. The endReader reads these streams and sorts the job ids by flow. Such an id
// is a "hint": it tells a pass (pass.go) which job to check. A lost hint only causes a delay, because two periodic
// checks find every end too: the "scan" of all unfinished jobs of a flow, and the "watch" (watch.go).
//
// Example: 1,200 jobs of flow A end, and then one job of flow B. Flows take turns, and a turn takes at most a
// page of 500 hints. So A gets a pass with 500 hints and goes to the back of the line, B gets its pass, and A
// gets two more passes with 500 and 200 hints.

const (
	// maxHints limits the hints in memory. At this number the reader pauses, and further ends wait in their
	// streams. The method postpone uses the same number to limit the flows whose hints it sets aside.
	maxHints = 20_000
	// readFor is the longest time for which a read of the streams blocks. It is short because such a read cannot
	// be interrupted: a sweeper that stops leading must wait for it, and so must the first flow in a queue whose
	// stream the read does not include.
	readFor = 200 * time.Millisecond
	// collectFor is how long a flow with many unfinished jobs waits for a full page of hints. A pass for every
	// few ends would cost Redis more than the jobs do.
	collectFor = 25 * time.Millisecond
)

// ScanHint takes the place of a job's id in the hints of a flow, and asks for a scan at once. It is used if any job
// of the flow may be missing, or may have ended without an announcement.
const ScanHint = "scan"

// withScanHint puts ScanHint at the start of some hints, where no limit cuts it off.
func withScanHint(hints []string) []string {
	return append([]string{ScanHint}, slices.DeleteFunc(slices.Clone(hints), func(id string) bool { return id == ScanHint })...)
}

// endReader collects the announced ends of the jobs of flows, as hints for passes, and keeps the order in which
// flows get their turns. It reads each stream from its start, which is at most about 10 minutes back.
type endReader struct {
	store     *store.Store
	wake      chan struct{}     // tells the dispatcher that a flow is ready for its turn
	poked     chan struct{}     // one slot: a flow has started, or runs again
	taken     chan struct{}     // one slot: a pass has taken hints, so there may be room for more
	positions map[string]string // by queue: how far its stream has been read
	listed    time.Time         // when the names of the queues were last read
	busy      bool              // at least one flow was running at that time
	isRefused atomic.Bool       // the Redis user may not read streams, so only scans find the ends of jobs
	failures  atomic.Int64      // how many reads have failed for other reasons

	mu         sync.Mutex          // guards all below
	hints      map[string][]string // job ids, by the uid of their flow
	order      []string            // the keys of hints, in the order of their turns
	count      int                 // the number of ids in hints
	collecting map[string]bool     // the flows that wait for a full page of hints: see collect
	postponed  map[string][]string // the hints of failed passes, by uid
	resumeAt   time.Time           // when the postponed hints go back into hints
}

func newEndReader(s *store.Store, wake chan struct{}) *endReader {
	return &endReader{
		store: s, wake: wake, poked: make(chan struct{}, 1), taken: make(chan struct{}, 1),
		hints: map[string][]string{}, collecting: map[string]bool{}, postponed: map[string][]string{},
	}
}

// run reads the streams until ctx ends. While a flow is running, it uses blocking reads, so that it sees each
// end at once. Otherwise it reads only once a second, or when it is poked. It pauses while maxHints hints are
// waiting.
func (e *endReader) run(ctx context.Context, report func(error)) {
	for ctx.Err() == nil {
		wait := readFor
		if !e.busy {
			wait = -1
		}
		n, err := e.read(ctx, wait)
		switch {
		case err != nil && store.Cause(err) == "refused":
			e.isRefused.Store(true)
			// The Redis user may lack the rights to streams. That is allowed, because scans find all ends too.
			sleep(ctx, time.Minute, nil)
		case err != nil:
			e.failures.Add(1)
			report(err)
			sleep(ctx, retryEvery, nil)
		case n == 0 && !e.busy:
			sleep(ctx, time.Second, e.poked)
			e.listed = time.Time{}
		}
		e.awaitRoom(ctx)
	}
}

// read reads the streams once, stores the hints, and returns how many ends it has read, including the ends of
// jobs that belong to no flow. With a negative wait it does not block. A new flow may use a new queue, so read
// first lists the queues again after a poke, if the list is over a second old, or if it does not block.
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
	if err == nil {
		e.isRefused.Store(false)
	}
	e.addEnds(ends)
	return len(ends), err
}

// list reads the names of the queues that flows use, and whether any flow is running. It keeps the position in
// each stream that it knows already, and begins a new stream at its start.
func (e *endReader) list(ctx context.Context) error {
	pipe := e.store.Pipeline()
	names, running := pipe.SMembers(ctx, e.store.Keys.Flow("", "queues")), pipe.ZCard(ctx, e.store.Keys.Flow("", "running"))
	if _, err := pipe.Exec(ctx); err != nil {
		return store.WrapError("list the queues of flows", err)
	}
	positions := make(map[string]string, len(names.Val()))
	for _, name := range names.Val() {
		positions[name] = cmp.Or(e.positions[name], "0")
	}
	e.positions = positions
	e.listed = time.Now()
	e.busy = running.Val() > 0 && len(positions) > 0
	return nil
}

// add gives a flow a turn, with or without hints. It wakes the dispatcher, unless the flow is still collecting
// hints.
func (e *endReader) add(uid string, ids ...string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.addLocked(uid, ids)
	if !e.waits(uid) {
		notify(e.wake)
	}
}

// addEnds stores a hint for each ended job that belongs to a flow. It keeps the lock until it has stored all of
// them, so that a pass does not start with only the first hint.
func (e *endReader) addEnds(ends []store.End) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, end := range ends {
		uid, _, ok := jobdata.FlowOfJob(end.ID)
		if !ok {
			continue
		}
		e.addLocked(uid, []string{end.ID})
		if !e.waits(uid) {
			notify(e.wake)
		}
	}
}

// hurry gives a flow a turn, and ends any wait for a full page of hints. The dispatcher calls it when a pass has
// asked for another pass at once, so nobody needs to be woken.
func (e *endReader) hurry(uid string, ids []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.collecting, uid)
	e.addLocked(uid, ids)
}

// collect makes a flow's hints wait until they fill a page, but at most for collectFor, so that one pass records
// many ends. If the flow becomes due meanwhile, it gets its pass as usual.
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

// waits reports whether a flow is collecting hints and does not have a full page yet. The caller has locked
// e.mu.
func (e *endReader) waits(uid string) bool {
	return e.collecting[uid] && len(e.hints[uid]) < flowrules.PageJobs
}

// addLocked appends hints to a flow's list, and puts the flow at the back of the line unless it is in the line
// already. The caller has locked e.mu.
func (e *endReader) addLocked(uid string, ids []string) {
	if _, known := e.hints[uid]; !known {
		e.order = append(e.order, uid)
	}
	e.hints[uid] = append(e.hints[uid], ids...)
	e.count += len(ids)
}

// postpone sets the hints of a failed pass aside for up to a second, so that the flow is not tried again at
// once. It keeps at most a page of hints for each flow, so that a flow whose passes always fail does not take
// the room of other flows. maxHints serves here as a limit on the number of flows: once that many flows are set
// aside, further hints are dropped. The scan finds the ends whose hints are dropped.
func (e *endReader) postpone(uid string, ids []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.postponed) == 0 {
		e.resumeAt = time.Now().Add(retryEvery)
	}
	ids = append(e.postponed[uid], ids...)
	if slices.Contains(ids, ScanHint) {
		ids = withScanHint(ids)
	}
	if len(ids) > 0 && len(e.postponed) < maxHints {
		e.postponed[uid] = ids[:min(len(ids), flowrules.PageJobs)]
	}
}

// next returns the first flow in the line that can have a pass now. It skips the flows in busy, which have a
// running pass, and the flows that are collecting hints. Before that, it puts the postponed hints back if their
// time has come. The flow stays in the line until take is called.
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

// take takes a flow out of the line, and returns up to a page of its hints. If the flow has more hints, it goes
// to the back of the line with the rest, so that a large flow does not keep the others waiting.
func (e *endReader) take(uid string) []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	ids, known := e.hints[uid]
	if !known {
		return nil
	}
	at, n := slices.Index(e.order, uid), min(len(ids), flowrules.PageJobs)
	copy(e.order[1:], e.order[:at]) // the flow is near the front, and the line behind it can be long
	e.order = e.order[1:]
	e.count -= len(ids)
	delete(e.hints, uid)
	if n < len(ids) {
		e.addLocked(uid, ids[n:])
	}
	notify(e.taken)
	return ids[:n:n]
}

// awaitRoom blocks while maxHints hints are waiting, or until ctx ends.
func (e *endReader) awaitRoom(ctx context.Context) {
	for e.isFull() && sleep(ctx, retryEvery, e.taken) {
	}
}

// isFull reports whether so many hints are waiting that the reader must pause.
func (e *endReader) isFull() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.count >= maxHints
}
