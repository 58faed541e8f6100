package queue

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
)

// A lone caller makes the first try of its job on its own goroutine. That saves two hand-offs
// between goroutines. Concurrent callers leave the sending to one goroutine, which makes larger
// batches.
const (
	// go-redis does not end a read when a context is cancelled. So a caller waits only so
	// long, and then leaves the repeats to a goroutine.
	directTimeout = 100 * time.Millisecond
	nearRedis     = 10 * time.Millisecond // after a longer round trip no caller sends itself
)

// obeysDeadlines reports whether a call of rdb ends at the deadline of its context.
func obeysDeadlines(rdb redis.UniversalClient) bool {
	client, ok := rdb.(interface{ Options() *redis.Options })
	return ok && client.Options().ContextTimeoutEnabled
}

// takeOver makes a lone caller the sending goroutine, if it need not wait for anything. It returns
// the age of the command. sendDirectly must follow.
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
	if age, ok = l.prepared(); !ok || !l.c.tryAcquire() {
		return 0, false
	}
	l.busy = true
	l.c.running.Add(1)
	return age, true
}

// sendDirectly is do after takeOver.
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

// tryDirectly makes the call. A hook of the application may panic in it, and a web server recovers
// from that. The sender must then go on.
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

// directLimit is the context of direct tries. Many share one, since a new timer wakes a thread.
type directLimit struct {
	ctx    context.Context
	cancel context.CancelFunc
	ends   time.Time
}

// from returns a context that ends between half of directTimeout and all of it after now.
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

// resume sends a job to enqueue.lua whose direct try has failed with err or was declined. Then it
// sends the commands that wait.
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
