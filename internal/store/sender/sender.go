package sender

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Suppose that three goroutines enqueue into one queue. The first finds the sender idle, and its command leaves at
// once with the sequence number 17. The other two arrive while that command is in flight, so they wait and then share
// the call with the number 18. If the reply to a call is lost, the sender repeats the call with the same number, and
// sends nothing else until it knows the outcome or gives up.
//
// This file contains that loop. It also keeps the queue in the registry of queues, because the sweeper and the
// lists for operators know only the queues in that registry.

// registeredFor is how long a sender assumes that its queue is registered. go-redis
// replaces a broken idle connection without an error, so the sender would not notice that
// Redis has lost its data.
const registeredFor = time.Minute

// sender sends the commands of this client to one queue. Only one batch of commands is in flight at a time, and
// each batch has a higher sequence number than the last, so that Redis can recognize a retry and does not apply
// it twice.
//
// Calls that arrive while a batch is in flight share the next batch. There is no timer: an idle sender sends at
// once, and a busy sender sends large batches. Normally a goroutine of the sender does the sending, but a
// caller that is alone may send by itself: see direct.go.
type sender struct {
	c     *Client
	queue string

	mu      sync.Mutex
	waiting []*command
	busy    bool // a goroutine is sending
	lone    bool // the last batch had one caller, Redis answered quickly, and nobody came meanwhile

	// Only the sending goroutine uses the fields below.
	seq           int64
	registeredAt  time.Time     // when the queue was last registered; zero before that, and after a failed round trip
	checkedAt     time.Time     // when the data format was last checked; zero in the same cases
	wasRegistered bool          // this sender has registered the queue at some time
	hasEnqueued   bool          // Redis has answered an enqueue of this sender at some time
	keysChecked   bool          // a single job has gone through enqueue.lua, which checks all keys, since registeredAt
	gaveUp        bool          // the last batch reached no master in time
	sent          *store.Script // the script of the last batch
	head          []any         // the start of each call of that script: EVALSHA, hash and keys
	pushCall      pushCall
	limit         directLimit
}

// command is the request of one caller: a Command, or jobs to store. Once the channel "done" has a value, the
// fields "outcomes" and "err" belong to the caller.
type command struct {
	script   *store.Script
	args     []any // the arguments after client, sequence number and age; empty if the command stores jobs
	items    int   // how many outcome letters the command expects; 0: the whole reply
	bytes    int
	replicas int

	patienceEnd time.Time // the retry deadline; used only if the previous batch has given up

	jobs     []Job     // the jobs that the command stores, if any
	payloads []byte    // the payloads of jobs, concatenated
	unique   bool      // one of jobs has a unique key
	rows     *rowBatch // nil unless the jobs come from an outbox; such a command shares no batch

	isPooled bool // the command comes from enqueueOne

	stops *store.Stops // the failures in the caller's stream of jobs; nil unless the job is in a stream and has a group
	at    int          // the job's position in that stream

	gone     atomic.Bool // the caller has stopped waiting
	done     chan struct{}
	outcomes string
	owners   []string // by job: the id that holds its key, if it is a duplicate
	err      error
}

// do sends a command and waits for its outcomes. If ctx ends first, a command that was not yet sent is dropped,
// and a command that was sent fails with ErrUnknown.
func (l *sender) do(ctx context.Context, m *command) (string, error) {
	if age, ok := l.takeOver(ctx, m); ok {
		return l.sendDirectly(ctx, m, age)
	}
	if err := l.begin(ctx, m); err != nil {
		return "", err
	}
	return l.await(ctx, m)
}

// begin queues a command and returns at once; await must follow.
func (l *sender) begin(ctx context.Context, m *command) error {
	if ctx.Err() != nil {
		return &store.EndedError{Why: store.EndOf(ctx)}
	}
	if m.done == nil {
		m.done = make(chan struct{}, 1)
	}
	return l.put(m)
}

// await waits for the outcomes of a command that begin has queued, or until ctx ends.
func (l *sender) await(ctx context.Context, m *command) (string, error) {
	select {
	case <-m.done:
		return m.outcomes, m.err
	case <-ctx.Done():
	}
	if l.takeBack(m) {
		return "", &store.EndedError{Why: store.EndOf(ctx)}
	}
	m.gone.Store(true)
	select {
	case <-m.done: // the outcome has arrived just as ctx ended
		return m.outcomes, m.err
	default:
		return "", fmt.Errorf("%w: %w", jobdata.ErrUnknown, &store.EndedError{Why: store.EndOf(ctx), Sent: true})
	}
}

// put appends a command to the waiting commands, and starts the sending goroutine if the sender is idle.
func (l *sender) put(m *command) error {
	l.c.gate.RLock()
	defer l.c.gate.RUnlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.c.isClosed() {
		return jobdata.ErrClosed
	}
	m.patienceEnd = time.Now().Add(l.c.patience)
	l.waiting = append(l.waiting, m)
	if !l.busy {
		l.busy = true
		l.c.running.Add(1)
		go l.run()
	}
	return nil
}

// takeBack removes a command that has not been sent yet. It returns false if it is too late for that.
func (l *sender) takeBack(m *command) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.waiting, m)
	if i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
		m.stopGroup(&store.EndedError{Why: context.Canceled})
	}
	return i >= 0
}

// run sends batches until no command waits.
func (l *sender) run() {
	defer l.c.running.Done()
	growStack(0)
	f := batches.Get().(*batch)
	for lone, first := false, true; l.fill(f, lone); first = false {
		began := time.Now()
		outcomes, err := l.decide(f)
		lone = first && len(f.commands) == 1 && err == nil && time.Since(began) < nearRedis
		if len(f.commands) > 1 && l.c.store.Sentinel.Confirms() {
			l.deliverAndAwaitNext(f, outcomes, err)
		} else {
			l.deliver(f, outcomes, err)
		}
		f.reset()
	}
	batches.Put(f)
}

// deliverAndAwaitNext delivers the outcomes of a batch that a replica had to confirm, and then gives the callers a
// moment to come back with their next commands. Confirming is slow, so they should share the next batch too.
func (l *sender) deliverAndAwaitNext(f *batch, outcomes string, err error) {
	waiting := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.waiting)
	}
	all := waiting() + len(f.commands)
	l.deliver(f, outcomes, err)
	sentinel.AwaitCallers(all, waiting)
}

// growStack enlarges the stack of a new goroutine in one step, while that is cheap. Otherwise
// Go copies it several times deep inside go-redis, for each single enqueue.
//
//go:noinline
func growStack(i int) byte {
	var frame [12 << 10]byte
	return frame[i]
}

// fill moves the longest run of waiting commands that can be sent together into the batch f. It returns false,
// and marks the sender as idle, if no command waits. lone says that the previous batch had a single caller and
// was answered quickly.
func (l *sender) fill(f *batch, lone bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refuseStopped()
	n, items, bytes := 0, 0, 0
	for _, m := range l.waiting {
		first := l.waiting[0]
		items, bytes = items+m.items, bytes+m.bytes
		if n > 0 { // the first command always fits
			// The reply to a command without items cannot be split, and outbox rows have arguments of their own.
			needsOwnBatch := m.items == 0 || first.items == 0 || m.rows != nil || first.rows != nil
			isFull := items > MaxJobs || bytes > store.MaxBatchBytes
			if m.script != first.script || needsOwnBatch || isFull || l.mayWaitLonger(m, first) {
				break
			}
		}
		n++
	}
	f.commands = append(f.commands, l.waiting[:n]...)
	l.waiting = slices.Delete(l.waiting, 0, n)
	l.busy, l.lone = n > 0, lone
	return l.busy
}

// deliver splits the outcomes of a batch among its commands, and wakes their callers.
func (l *sender) deliver(f *batch, outcomes string, err error) {
	failoverTookTooLong := l.c.store.Sentinel.Confirms() && l.c.store.IsMoving(err)
	l.gaveUp = failoverTookTooLong || store.Cause(err) == "unreachable"
	owners := ""
	if f.hasUnique() {
		outcomes, owners, _ = strings.Cut(outcomes, " ")
	}
	for _, m := range f.commands {
		m.err = err
		if n := m.items; err == nil || outcomes != "" {
			if n == 0 {
				n = len(outcomes)
			}
			if n > len(outcomes) {
				m.err = fmt.Errorf("%w: the outcomes of this turn are not kept", jobdata.ErrUnknown)
				n = len(outcomes)
			}
			m.outcomes, outcomes = outcomes[:n], outcomes[n:]
		}
		if owners != "" {
			owners = m.takeOwners(owners)
		}
		m.noteOutcome()
		m.done <- struct{}{} // from here on m belongs to the caller
	}
}

// decide gives the batch a sequence number and sends it.
func (l *sender) decide(f *batch) (string, error) {
	ctx := context.Background() // each round trip has its own bound
	l.seq++
	if err := l.encode(ctx, f); err != nil {
		return "", err
	}
	return l.repeat(ctx, f, false)
}

// repeat sends an encoded batch again and again, until its outcome is known, the client's patience (its time for
// retries) has passed, or every caller has left. The argument "unknown" says that an earlier copy of the batch may
// have reached Redis.
func (l *sender) repeat(ctx context.Context, f *batch, unknown bool) (string, error) {
	replicas := 0
	for _, m := range f.commands {
		replicas = max(replicas, m.replicas)
	}
	until := l.patienceEnd(f)
	wasRecreated := false
	for try := 0; ; try++ {
		r, err := l.limitedRoundTrip(ctx, f, replicas, unknown)
		if r != nil {
			l.c.store.ClockOf(l.queue).Saw(r.Int(1))
			// In a cluster a batch can seem too old because its time came from the clock of another master.
			if r.Status() == "OLD" && l.c.store.Cluster != nil && !unknown && f.commands[0].rows == nil && time.Now().Before(until) {
				if err = l.encode(ctx, f); err != nil {
					return "", err
				}
				continue
			}
			if r.Status() == "RETIRED" && time.Now().Before(until) {
				if err = l.recreateQueue(ctx, f); err != nil {
					return "", err
				}
				unknown = false // the batch has a new sequence number, and no copy with that number was sent
				wasRecreated = true
				continue
			}
			// The queue may be missing from the registry if it was just removed, or if Redis has lost its
			// data. After a lost reply, the sender cannot rule out such a loss.
			mayBeUnregistered := wasRecreated
			if !wasRecreated && f.commands[0].script == store.EnqueueScript {
				mayBeUnregistered = l.findsQueueLost(r) || unknown
			}
			if mayBeUnregistered {
				l.registerAgain(ctx)
			}
			return l.answer(r, err, unknown)
		}
		l.registeredAt, l.checkedAt = time.Time{}, time.Time{} // the connection broke, or another Redis answers
		_, definite := store.Explain(err)
		if definite && !unknown {
			if l.awaitRepeat(f, err, until, try) {
				continue
			}
			return "", err
		}
		unknown = true
		if time.Now().After(until) || abandoned(f.commands) || !l.pause(try) {
			return "", fmt.Errorf("%w: %w", jobdata.ErrUnknown, err)
		}
	}
}

// ensureRegistered checks the format of the data, and registers a queue before its first job.
// Other commands register nothing, so a misspelt name in them creates no queue.
func (l *sender) ensureRegistered(ctx context.Context, s *store.Script) error {
	if time.Since(l.checkedAt) >= registeredFor {
		if err := l.c.store.CheckFormat(ctx); err != nil {
			return err
		}
		l.checkedAt = time.Now()
	}
	if s == store.EnqueueScript && time.Since(l.registeredAt) >= registeredFor {
		if err := l.c.store.AdmitQueue(ctx, l.queue, !l.wasRegistered); err != nil {
			return err
		}
		l.registeredAt, l.keysChecked, l.wasRegistered = time.Now(), false, true
	}
	return nil
}

// renewRegistration is ensureRegistered for a queue of a Redis Cluster that this sender already knows. It
// ignores an outage, because the master that stores the registry may be down while the queue's master works.
// The next command tries again.
func (l *sender) renewRegistration(ctx context.Context, s *store.Script) error {
	ctx, cancel := context.WithTimeout(ctx, tryTimeout/3)
	defer cancel()
	if err := l.ensureRegistered(ctx, s); err != nil && !store.IsOutage(err) {
		return err
	}
	return nil
}

// findsQueueLost reports whether the reply to an enqueue says that the queue is new to Redis, although this
// sender has used the queue before. Redis has then lost its data, including the registry of queues. It also
// sets l.hasEnqueued.
func (l *sender) findsQueueLost(r store.Reply) bool {
	isLost := l.hasEnqueued && r.Int(3) == 1
	l.hasEnqueued = true
	return isLost
}

// registerAgain registers a queue that may have been removed, or lost with the data of Redis, just
// before its jobs arrived. The jobs are stored, so an error does not change their outcome.
func (l *sender) registerAgain(ctx context.Context) {
	l.c.acquire()
	defer l.c.release()
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	_ = l.c.store.Register(ctx, l.queue)
}

// recreateQueue restores a removed queue and encodes the batch with a new sequence number.
// The refused command stored nothing, and the new number makes a late copy of it stale.
func (l *sender) recreateQueue(ctx context.Context, f *batch) error {
	l.seq++
	err := l.beforeCommand(f, func() error {
		limited, cancel := context.WithTimeout(ctx, tryTimeout)
		defer cancel()
		return l.c.Restore(limited, l.queue)
	})
	if err != nil {
		return err
	}
	return l.encode(ctx, f)
}

// answer turns the final reply of Redis into the outcomes of the batch, or into an error.
func (l *sender) answer(r store.Reply, err error, unknown bool) (string, error) {
	switch r.Status() {
	case "OK":
		return r.Str(2), err
	case "RETIRED":
		err = fmt.Errorf("%w: the queue is removed again and again", jobdata.ErrWrongState)
		if unknown { // an earlier copy may still arrive
			return "", fmt.Errorf("%w: %w", jobdata.ErrUnknown, err)
		}
		return "", err
	case "OLD":
		return "", fmt.Errorf("%w: the command was more than 5 min old when Redis got it", jobdata.ErrUnknown)
	}
	return "", fmt.Errorf("%w: %w", jobdata.ErrUnknown, jobdata.ErrStale)
}
