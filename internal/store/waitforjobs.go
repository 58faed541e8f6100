package store

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// WaitForJobs blocks until a queue has a job for a node with free slots, or until wait is over. It returns
// that queue, or "".
//
// It takes the queue's wake token, a list entry that wakes one idle node. The caller must then send a Fetch,
// even if it wants no job, so that the next token is pushed. WaitForJobs holds a connection; to cancel it,
// close the Redis client. queues must not be empty. wait is in whole seconds, at least one.
func (c *Store) WaitForJobs(ctx context.Context, queues []string, wait time.Duration) (string, error) {
	return c.waitFor(ctx, "wake", queues, wait)
}

// WaitForJobs is like Store.WaitForJobs, and blocks a connection of the Store passed as on. To end it early,
// call EndWait. On a cluster, cancel ctx instead.
func (s *Session) WaitForJobs(ctx context.Context, on *Store, queues []string, wait time.Duration) (string, error) {
	return on.waitFor(ctx, "wake", queues, wait, s.waitKey())
}

// WaitForAllJobs is like WaitForJobs, but when the wait ends it also takes the wake tokens of the other
// queues. It returns all queues whose token it took. Do not use it on a cluster. wait must be shorter than
// the read timeout of on.Redis.
func (s *Session) WaitForAllJobs(ctx context.Context, on *Store, queues []string, wait time.Duration) (woken []string, _ error) {
	keys := make([]string, len(queues), len(queues)+1)
	for i, q := range queues {
		keys[i] = on.Keys.Of(q, "wake")
	}
	pipe, others := on.Pipeline(), make([]*redis.IntCmd, len(keys))
	first := pipe.BLPop(ctx, max(wait, time.Second), append(keys, s.waitKey())...)
	for i, key := range keys {
		others[i] = pipe.Del(ctx, key)
	}
	SendPipeline(ctx, pipe)
	for i, key := range keys {
		if others[i].Val() > 0 || len(first.Val()) > 0 && first.Val()[0] == key {
			woken = append(woken, queues[i])
		}
	}
	if IsNil(first.Err()) {
		return woken, nil
	}
	return woken, Wrap("wait for wake", "", "", first.Err())
}

// EndWait ends the running WaitForJobs of the session, or else one that starts within a second. Closing the
// connection would end the wait too, but could lose a wake token.
func (s *Session) EndWait(ctx context.Context) error {
	return Wrap("end a wait", "", "", s.c.Force(ctx, func(pipe Pipe) {
		pipe.LPush(ctx, s.waitKey(), "1")
		pipe.Expire(ctx, s.waitKey(), time.Second)
	}))
}

func (s *Session) waitKey() string { return s.c.Keys.Shared("wait:" + s.id) }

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
		if sizes[at[i]] = b.Size(); b.Err() != nil {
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
			return "", WrapError("wait for "+what, ErrClosed)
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
