package store

import (
	"cmp"
	"context"
	"time"
)

// PollAhead is how far the sequence number of a long poll is above the session's last one. It is larger
// than the number of requests that a session can send during one poll.
const PollAhead = 1 << 20

// Poll is a long poll: a Fetch without results that waits in Redis until the queue has a
// job or wait is over. So an idle node gets its next job after one trip; WaitForJobs and
// Fetch take two.
//
// Poll uses a connection of the client on. To cancel it, close that client; its outcome
// is then unknown. wait is in whole seconds, at least one, and must be shorter than the
// read time-out of that client. A queue may have one poll at a time, in addition to its
// other requests.
//
// The errors are those of Fetch. ErrOvertaken can also mean that Redis does not know this
// session in the queue: the caller then sends a Fetch.
func (s *Session) Poll(ctx context.Context, on *Store, queue string, x Fetch, wait time.Duration) (*FetchReply, error) {
	t := s.Sequence(queue)
	n, command := t.ahead()
	command = ExchangeScript.AddOptional(command, s.c.Keys, queue, s.c.optionalKeys(queue))
	command = append(command, &s.id, n, max(x.Want, 0), "w", x.room(), cmp.Or(x.Bytes, MaxBatchBytes), x.bounds())
	r, err := on.afterWake(ctx, queue, command, wait)
	if r.Status() == "MORE" {
		s.c.grouped.Store(queue, true)
		r, err = on.withGroupKeys(ctx, queue, command)
	}
	t.recycle(command)
	if err != nil {
		t.skip(n)
		return nil, Wrap("poll", queue, "", err)
	}
	return s.parseReply("poll", queue, r, 0)
}

// afterWake sends a wait for the queue's wake token and an exchange in one pipeline. Redis
// runs the exchange when the wait ends.
func (c *Store) afterWake(ctx context.Context, queue string, exchange []any, wait time.Duration) (Reply, error) {
	pipe := c.Pipeline()
	token := pipe.BLPop(ctx, max(wait, time.Second), c.Keys.Of(queue, "wake"))
	made := pipe.Do(ctx, exchange...)
	SendPipeline(ctx, pipe)
	if err := token.Err(); err != nil && !IsNil(err) {
		return nil, err // it did not wait; trying again at once would never end
	}
	if IsNoScript(made.Err()) {
		return ExchangeScript.Call(ctx, c.Redis, exchange)
	}
	if made.Err() != nil {
		return nil, made.Err()
	}
	return ParseReply(ExchangeScript.Name, made.Val())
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
