package store

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// WaitForJobs blocks until a queue has a job for a node with free slots, or until wait is over. It returns
// that queue, or "".
//
// It takes the queue's wake token, a list entry that wakes one idle node. The caller must then send a Fetch,
// even if it wants no job, so that the next token is pushed. WaitForJobs holds a connection; to cancel it,
// close the Redis client. queues must not be empty. wait is in whole seconds, at least one. Outside a
// cluster, an entry in one of the lists endKeys also ends the wait.
func (c *Store) WaitForJobs(ctx context.Context, queues []string, wait time.Duration, endKeys ...string) (string, error) {
	return c.waitFor(ctx, "wake", queues, wait, endKeys...)
}

// WaitForDue blocks until a queue has a new earliest due time, or until wait is over. It
// returns that queue, or "". queues and wait are as for WaitForJobs.
func (c *Store) WaitForDue(ctx context.Context, queues []string, wait time.Duration) (string, error) {
	return c.waitFor(ctx, "poke", queues, wait)
}

// waitFor takes a token. Outside a cluster, an entry in one of the lists endKeys also ends the wait.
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

// A cluster refuses a BLPOP of several slots. So up to MaxBlocking queues get a connection each.
// The others are polled, with 1,000 commands a second or once a second.
const (
	MaxBlocking  = 32
	shortestPoll = 20 * time.Millisecond
	failedWait   = 250 * time.Millisecond
)

func pollPause(queues int) time.Duration {
	return min(max(time.Duration(queues)*time.Millisecond, shortestPoll), time.Second)
}

// tokenWaits are the waits of a Store for one sort of token on a cluster.
type tokenWaits struct {
	mu       sync.Mutex
	blocking map[string]bool // queues with a BLPOP in flight; it may outlast the call that began it
	taken    []string        // queues whose token no caller has got yet
	arrived  chan struct{}   // one slot
	pollAt   time.Time
	pollsNow bool
}

// waitOnCluster is waitFor for several slots. A queue whose wait fails counts as woken: the caller
// then finds the error itself, and the other queues go on.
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

// next returns a queue whose token was taken. Otherwise it begins the missing waits, and says when
// to call it again.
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
	if err == nil && w.isLeft(queue) { // the node is full by now, so the token is for another one
		_ = c.Force(ctx, func(pipe Pipe) { pipe.LPush(ctx, c.Keys.Of(queue, what), "1") })
	}
}

// isLeft takes a token back if no caller comes for it soon.
func (w *tokenWaits) isLeft(queue string) bool {
	<-time.After(shortestPoll)
	w.mu.Lock()
	defer w.mu.Unlock()
	before := len(w.taken)
	w.taken = slices.DeleteFunc(w.taken, func(q string) bool { return q == queue })
	return len(w.taken) < before
}

// poll takes the tokens by deleting their lists, which have at most one.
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

// ended tells the caller that a wait is over. It runs under mu.
func (w *tokenWaits) ended(queue string, woken bool) {
	if woken && !slices.Contains(w.taken, queue) {
		w.taken = append(w.taken, queue)
	}
	select {
	case w.arrived <- struct{}{}:
	default:
	}
}
