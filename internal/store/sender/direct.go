package sender

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
)

// This file is the fast path for a lone caller, such as a loop that enqueues one job after the other. That caller
// sends the first try of its job on its own goroutine (a "direct try"), which saves two hand-offs between
// goroutines. Concurrent callers instead leave the sending to one goroutine, which combines their jobs in batches.

const (
	// directTimeout limits a direct try. go-redis does not end a read when a context is cancelled, so the caller
	// waits at most this long, and then leaves the retries to a goroutine.
	directTimeout = 100 * time.Millisecond

	// nearRedis is the longest round trip after which the next caller may still make a direct try.
	nearRedis = 10 * time.Millisecond
)

// obeysDeadlines reports whether a call of rdb ends at the deadline of its context.
func obeysDeadlines(rdb redis.UniversalClient) bool {
	client, ok := rdb.(interface{ Options() *redis.Options })
	return ok && client.Options().ContextTimeoutEnabled
}

// takeOver reserves the sender for a direct try, if the caller is alone and can send without waiting for
// anything. It returns the age of the command (see batch.age). If ok is true, the caller must call sendDirectly.
func (l *sender) takeOver(ctx context.Context, m *command) (age int64, ok bool) {
	if !l.c.direct || !isSingle(m) || ctx.Err() != nil {
		return 0, false
	}
	if end, limited := ctx.Deadline(); limited && time.Until(end) < directTimeout {
		return 0, false
	}
	l.c.gate.RLock()
	defer l.c.gate.RUnlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.busy || !l.lone || !l.keysChecked || l.c.isClosed() {
		return 0, false
	}
	age, ok = l.prepared()
	if !ok || !l.c.tryAcquire() {
		return 0, false
	}
	l.busy = true
	l.c.running.Add(1)
	return age, true
}

// sendDirectly sends the command on the caller's goroutine after takeOver, and returns what do would return. If
// the direct try does not succeed, a new goroutine takes over the command, and the caller waits for its outcome.
func (l *sender) sendDirectly(ctx context.Context, m *command, age int64) (string, error) {
	l.seq++
	began := time.Now()
	r, err := l.tryDirectly(m, age, began)
	if r.Status() != "OK" {
		go l.resume(&batch{commands: []*command{m}, age: age}, err)
		return l.await(ctx, m)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busy, l.lone = len(l.waiting) > 0, time.Since(began) < nearRedis
	if l.busy {
		go l.run()
	} else {
		l.c.running.Done()
	}
	return r.Str(2), nil
}

// tryDirectly makes the call to Redis. A go-redis hook of the application may panic during the call, and a web
// server would recover from that panic. So tryDirectly starts the sending goroutine after a panic, or the sender
// would stay busy for ever.
func (l *sender) tryDirectly(m *command, age int64, now time.Time) (store.Reply, error) {
	returned := false
	defer func() {
		l.c.release()
		if !returned {
			go l.run()
		}
	}()
	r, err := l.push(l.limit.from(now), &m.jobs[0], age)
	returned = true
	return r, err
}

// directLimit provides the context that limits direct tries. Many tries share one context, because each new timer
// wakes a thread.
type directLimit struct {
	ctx    context.Context
	cancel context.CancelFunc
	ends   time.Time
}

// from returns a context that ends 50 to 100 ms after now: between half of directTimeout and all of it.
func (d *directLimit) from(now time.Time) context.Context {
	if d.ends.Sub(now) < directTimeout/2 {
		if d.cancel != nil {
			d.cancel()
		}
		d.ends = now.Add(directTimeout)
		d.ctx, d.cancel = context.WithDeadline(context.Background(), d.ends)
	}
	return d.ctx
}

// resume sends a job through enqueue.lua after its direct try has failed with err, or was declined by push.lua.
// It then sends the commands that have arrived meanwhile.
func (l *sender) resume(f *batch, err error) {
	unknown := false
	if err != nil {
		_, definite := store.Explain(err)
		unknown, l.registeredAt, l.checkedAt = !definite, time.Time{}, time.Time{}
	}
	l.build(f)
	outcomes, err := l.repeat(context.Background(), f, unknown)
	l.deliver(f, outcomes, err)
	l.run()
}
