package store

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// An idle node should start a new job at once, without asking Redis for jobs all the time. So it blocks on the list
// "wake" of each of its queues. When a job can start, a script pushes one entry to that list, the wake token, and
// Redis hands it to only one of the waiting nodes. The sweeper waits in the same way on the list "poke", for a
// delayed job that is due earlier than all others.
//
// With a single Redis, one BLPOP waits for all queues. A Redis Cluster does not allow that, so the second half of
// this file imitates it.

// WaitForJobs blocks until one of the queues has a job for a node with free slots, and returns that queue. It
// returns "" when wait is over. queues must not be empty, and wait is in whole seconds, at least one. Outside a
// cluster, an entry in one of the lists endKeys also ends the wait.
//
// WaitForJobs takes the queue's wake token. The caller must then send a fetch (jobrun.Session.Fetch) even if it
// wants no job, because that fetch pushes the token for the next node. WaitForJobs occupies a connection. To cancel
// it, close the Redis client.
func (c *Store) WaitForJobs(ctx context.Context, queues []string, wait time.Duration, endKeys ...string) (string, error) {
	return c.waitFor(ctx, "wake", queues, wait, endKeys...)
}

// WaitForDue blocks until a queue has a new earliest due time, or until wait is over. It
// returns that queue, or "". queues and wait are as for WaitForJobs.
func (c *Store) WaitForDue(ctx context.Context, queues []string, wait time.Duration) (string, error) {
	return c.waitFor(ctx, "poke", queues, wait)
}

// waitFor waits for a token in the list what ("wake" or "poke") of any of the queues, takes the token, and returns
// its queue. Outside a cluster, an entry in one of the lists endKeys also ends the wait.
func (c *Store) waitFor(ctx context.Context, what string, queues []string, wait time.Duration, endKeys ...string) (string, error) {
	if c.Cluster != nil {
		return c.waitOnCluster(ctx, what, queues, max(wait, time.Second))
	}
	keys := make([]string, len(queues), len(queues)+len(endKeys))
	for i, q := range queues {
		keys[i] = c.Keys.Of(q, what)
	}
	got, err := c.Redis.BLPop(ctx, max(wait, time.Second), append(keys, endKeys...)...).Result()
	if IsNil(err) {
		return "", nil
	}
	if err != nil {
		return "", Wrap("wait for "+what, "", "", err)
	}
	if i := slices.Index(keys, got[0]); i >= 0 {
		return queues[i], nil
	}
	return "", nil
}

// Backlogs returns how many jobs wait in each queue, or -1 for a queue that cannot be
// read. There is an error only if no queue could be read. One round trip finds the queues
// with waiting jobs, and a second one counts them: with many idle queues this halves the
// traffic.
func (c *Store) Backlogs(ctx context.Context, queues []string) ([]int64, error) {
	sizes := make([]int64, len(queues))
	at, err := c.nonempty(ctx, queues)
	if err != nil || len(at) == 0 {
		return sizes, Wrap("count", "", "", err)
	}
	pipe := c.Pipeline()
	all := make([]WaitingCount, len(at))
	for i, k := range at {
		all[i] = c.CountWaiting(ctx, pipe, queues[k])
	}
	SendPipeline(ctx, pipe)
	read := false
	for i, b := range all {
		sizes[at[i]] = b.Size()
		if b.Err() != nil {
			sizes[at[i]] = -1
			continue
		}
		read = true
	}
	if !read && (c.Cluster == nil || len(at) == len(queues)) {
		return nil, Wrap("count", "", "", all[0].Err())
	}
	return sizes, nil
}

// queuesPerExists is how many queues share one EXISTS. If one of them has jobs, all of them
// are counted.
const queuesPerExists = 16

// nonempty returns the indices of the queues where jobs may wait.
func (c *Store) nonempty(ctx context.Context, queues []string) (at []int, err error) {
	pipe := c.Pipeline()
	var found []*redis.IntCmd
	share := queuesPerExists
	if c.Cluster != nil {
		share = 1
	}
	for some := range slices.Chunk(queues, share) {
		var keys []string
		for _, q := range some {
			keys = append(keys, c.Keys.Of(q, "waiting"), c.Keys.Of(q, FIFO))
		}
		found = append(found, pipe.Exists(ctx, keys...))
	}
	if _, err := pipe.Exec(ctx); err != nil && c.Cluster == nil { // on a cluster, other masters may have answered
		return nil, err
	}
	for i := range queues {
		if found[i/share].Val() > 0 || found[i/share].Err() != nil {
			at = append(at, i)
		}
	}
	return at, nil
}

// A cluster refuses a BLPOP on keys in several hash slots. So up to MaxBlocking queues each get a BLPOP on a
// connection of their own, and the other queues are polled. The pause between two polls is 1 ms for each polled
// queue, but at least shortestPoll and at most a second. For example, 200 polled queues are checked every 200 ms.
// After a BLPOP has failed, its queue is reported only after failedWait.
const (
	MaxBlocking  = 32
	shortestPoll = 20 * time.Millisecond
	failedWait   = 250 * time.Millisecond
)

func pollPause(queues int) time.Duration {
	return min(max(time.Duration(queues)*time.Millisecond, shortestPoll), time.Second)
}

// tokenWaits is the state of a Store's waits on a cluster, for either the lists "wake" or the lists "poke".
type tokenWaits struct {
	mu       sync.Mutex
	blocking map[string]bool // queues with a BLPOP in flight; it may outlast the call that began it
	taken    []string        // queues whose token was taken from Redis, but not yet returned to a caller
	arrived  chan struct{}   // tells the caller that a BLPOP or a poll has ended; it has room for one value
	pollAt   time.Time
	pollsNow bool
}

// waitOnCluster does the work of waitFor on a cluster. If the BLPOP of one queue fails, it returns that queue as if
// it had a token. The caller then meets the error in its own call to that queue, and the waits for the other queues
// continue.
func (c *Store) waitOnCluster(ctx context.Context, what string, queues []string, wait time.Duration) (string, error) {
	state, _ := c.waits.LoadOrStore(what, &tokenWaits{blocking: map[string]bool{}, arrived: make(chan struct{}, 1)})
	w, over := state.(*tokenWaits), time.After(wait)
	for {
		queue, pause := w.next(ctx, c, what, queues, wait)
		if queue != "" {
			return queue, nil
		}
		select {
		case <-w.arrived:
		case <-time.After(pause):
		case <-over:
			return "", nil
		case <-ctx.Done():
			return "", WrapError("wait for "+what, &EndedError{Why: ctx.Err()})
		case <-c.Cluster.Closed():
			return "", WrapError("wait for "+what, jobdata.ErrClosed)
		}
	}
}

// next returns a queue whose token has already been taken. If there is none, it starts a BLPOP or a poll for the
// queues that have none in flight, and returns how soon it should be called again.
func (w *tokenWaits) next(ctx context.Context, c *Store, what string, queues []string, wait time.Duration) (queue string, pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.taken) > 0 {
		queue, w.taken = w.taken[0], w.taken[1:]
		return queue, 0
	}
	var rest []string
	for _, q := range queues {
		switch {
		case w.blocking[q]:
		case len(w.blocking) < MaxBlocking:
			w.blocking[q] = true
			go w.block(context.WithoutCancel(ctx), c, what, q, wait)
		default:
			rest = append(rest, q)
		}
	}
	if len(rest) == 0 || w.pollsNow {
		return "", wait
	}
	if time.Until(w.pollAt) <= 0 {
		w.pollsNow, w.pollAt = true, time.Now().Add(pollPause(len(rest)))
		go w.poll(context.WithoutCancel(ctx), c, what, rest)
	}
	return "", time.Until(w.pollAt)
}

// block runs the BLPOP of one queue. The BLPOP can outlast the call that started it. If it then gets a token that
// no caller collects, block puts the token back, so that it wakes another node.
func (w *tokenWaits) block(ctx context.Context, c *Store, what, queue string, wait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, wait+2*time.Second)
	defer cancel()
	err := c.Redis.BLPop(ctx, wait, c.Keys.Of(queue, what)).Err()
	if err != nil && !IsNil(err) {
		select {
		case <-time.After(failedWait):
		case <-c.Cluster.Closed():
		}
	}
	w.mu.Lock()
	delete(w.blocking, queue)
	w.ended(queue, !IsNil(err))
	w.mu.Unlock()
	if err == nil && w.isLeft(queue) { // no caller waits any more, so the node has no free slot
		_ = c.Force(ctx, func(pipe Pipe) { pipe.LPush(ctx, c.Keys.Of(queue, what), "1") })
	}
}

// isLeft waits for a moment, and reports whether still no caller has collected the token of a queue. If so, it
// removes the queue from taken.
func (w *tokenWaits) isLeft(queue string) bool {
	<-time.After(shortestPoll)
	w.mu.Lock()
	defer w.mu.Unlock()
	before := len(w.taken)
	w.taken = slices.DeleteFunc(w.taken, func(q string) bool { return q == queue })
	return len(w.taken) < before
}

// poll takes the tokens of some queues without blocking. A list contains at most one token, so poll simply deletes
// the lists.
func (w *tokenWaits) poll(ctx context.Context, c *Store, what string, queues []string) {
	pipe, deleted := c.Pipeline(), make([]*redis.IntCmd, len(queues))
	for i, q := range queues {
		deleted[i] = pipe.Del(ctx, c.Keys.Of(q, what))
	}
	SendPipeline(ctx, pipe)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pollsNow = false
	for i, q := range queues {
		w.ended(q, deleted[i].Val() > 0 || IsUnknown(deleted[i].Err()))
	}
}

// ended tells the waiting caller that the BLPOP or the poll of a queue is over. woken says that the caller should
// get this queue. mu must be held.
func (w *tokenWaits) ended(queue string, woken bool) {
	if woken && !slices.Contains(w.taken, queue) {
		w.taken = append(w.taken, queue)
	}
	select {
	case w.arrived <- struct{}{}:
	default:
	}
}
