package jobrun

import (
	"cmp"
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
)

// An idle node should start a new job at once, without asking Redis again and again. So it blocks on a list in
// Redis, into which the scripts put a wake token when a job can start. WaitForJobs only waits, on several queues,
// and the node then sends a Fetch. Poll sends the wait and the Fetch for one queue together, which saves a round
// trip.

// PollAhead is how far the sequence number of a long poll lies above the last number of its session. Redis runs the
// poll only when its wait ends, and would refuse it after a request with a higher number. So PollAhead is larger
// than the number of requests that a session can send during one poll.
const PollAhead = 1 << 20

// Poll is a long poll: a Fetch without results that waits in Redis until the queue has a job, or until the duration
// "wait" has passed. So an idle node gets its next job after one round trip, where WaitForJobs and Fetch take two.
//
// Poll blocks a connection of the Store in the argument "on". To cancel the poll, close that Store's client; the
// outcome of the poll is then unknown. The wait is in whole seconds, at least one, and must be shorter than the
// read timeout of that client. A queue may have one poll at a time, in addition to its other requests.
//
// Poll returns the same errors as Fetch. jobdata.ErrOvertaken can also mean that Redis does not know this session
// in the queue yet. The caller then sends a Fetch.
func (s *Session) Poll(ctx context.Context, on *store.Store, queue string, x Fetch, wait time.Duration) (*FetchReply, error) {
	t := s.Sequence(queue)
	n, command := t.ahead()
	command = store.ExchangeScript.AddOptional(command, s.c.Keys, queue, optionalKeys(s.c, queue))
	command = append(command, &s.id, n, max(x.Want, 0), "w", x.room(), cmp.Or(x.Bytes, store.MaxBatchBytes), x.bounds())
	r, err := afterWake(ctx, on, queue, command, wait)
	if r.Status() == "MORE" {
		s.c.SetGrouped(queue, true)
		r, err = withGroupKeys(ctx, on, queue, command)
	}
	t.recycle(command)
	if err != nil {
		t.skip(n)
		return nil, store.Wrap("poll", queue, "", err)
	}
	return s.parseReply("poll", queue, r, 0)
}

// afterWake sends a wait for the queue's wake token and an exchange in one pipeline. Redis
// runs the exchange when the wait ends.
func afterWake(ctx context.Context, c *store.Store, queue string, exchange []any, wait time.Duration) (store.Reply, error) {
	pipe := c.Pipeline()
	token := pipe.BLPop(ctx, max(wait, time.Second), c.Keys.Of(queue, "wake"))
	made := pipe.Do(ctx, exchange...)
	store.SendPipeline(ctx, pipe)
	if err := token.Err(); err != nil && !store.IsNil(err) {
		return nil, err // the wait has failed, and a caller that saw no error would poll again without a pause
	}
	if store.IsNoScript(made.Err()) {
		return store.ExchangeScript.Call(ctx, c.Redis, exchange)
	}
	if made.Err() != nil {
		return nil, made.Err()
	}
	return store.ParseReply(store.ExchangeScript.Name, made.Val())
}

// ahead returns the sequence number and the start of a long poll. Redis does not store
// that number, so requests with lower ones still work during the poll.
func (t *Sequence) ahead() (n int64, command []any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.N + 1 + PollAhead, t.begin()
}

// skip gives later requests sequence numbers above n. Once Redis has seen one of them, the
// abandoned long poll with number n can claim nothing.
func (t *Sequence) skip(n int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.N = max(t.N, n)
}

// WaitForJobs is like store.Store.WaitForJobs, and blocks a connection of the Store in the argument "on". To end it
// early, call EndWait. On a Redis Cluster, cancel ctx instead.
func (s *Session) WaitForJobs(ctx context.Context, on *store.Store, queues []string, wait time.Duration) (string, error) {
	return on.WaitForJobs(ctx, queues, wait, s.waitKey())
}

// WaitForAllJobs is like WaitForJobs, but when the wait ends it also takes the wake tokens of the other
// queues. It returns all queues whose token it took. Do not use it on a cluster. wait must be shorter than
// the read timeout of on.Redis.
func (s *Session) WaitForAllJobs(ctx context.Context, on *store.Store, queues []string, wait time.Duration) (woken []string, _ error) {
	keys := make([]string, len(queues), len(queues)+1)
	for i, q := range queues {
		keys[i] = on.Keys.Of(q, "wake")
	}
	pipe, others := on.Pipeline(), make([]*redis.IntCmd, len(keys))
	first := pipe.BLPop(ctx, max(wait, time.Second), append(keys, s.waitKey())...)
	for i, key := range keys {
		others[i] = pipe.Del(ctx, key)
	}
	store.SendPipeline(ctx, pipe)
	for i, key := range keys {
		if others[i].Val() > 0 || len(first.Val()) > 0 && first.Val()[0] == key {
			woken = append(woken, queues[i])
		}
	}
	if store.IsNil(first.Err()) {
		return woken, nil
	}
	return woken, store.Wrap("wait for wake", "", "", first.Err())
}

// EndWait ends the running WaitForJobs of the session, or else one that starts within a second. Closing the
// connection would end the wait too, but could lose a wake token.
func (s *Session) EndWait(ctx context.Context) error {
	return store.Wrap("end a wait", "", "", s.c.Force(ctx, func(pipe store.Pipe) {
		pipe.LPush(ctx, s.waitKey(), "1")
		pipe.Expire(ctx, s.waitKey(), time.Second)
	}))
}

// waitKey returns the key of the list through which EndWait wakes this session.
func (s *Session) waitKey() string { return s.c.Keys.Shared("wait:" + s.id) }
