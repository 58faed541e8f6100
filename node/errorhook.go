package node

import (
	"context"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/tracing"
	"github.com/kelpiehq/kelpie/queue"
)

// FailedAttempt is what Config.OnError gets: an error, a panic, an input that cannot be decoded
// or a time-out, also one that the handler ignores. The failures of pull workers count on the node
// that records them. A snooze, a cancellation, an expiry and a job that returns to its queue are
// no failures. Nobody reports the attempts of a node that died.
//
// No job waits for the hook, so Redis may store the failure after the call, or refuse it if the
// job was cancelled or has moved to another node. Up to 16 calls run at a time, in any order. The
// node drops further calls while about 16,000 wait, or 64 MiB of payloads. When it stops, it waits
// 5 s for the hook, and then ends its context. Panics and dropped calls are logged, and counted in
// kelpie_error_hook_failures_total.
type FailedAttempt struct {
	Job    queue.Info // without Payload if a pull worker sent the error
	Err    error      // wraps what the handler returned; a *queue.PanicError has the stack of a panic
	Reason string     // one of queue.Reasons
	Last   bool       // no attempt follows: the job is dead
}

const (
	hookCalls    = 16       // at a time
	hookBacklog  = 64 << 20 // bytes of the calls that run or wait
	hookCallSize = 4 << 10  // bytes that a call counts besides its payload
	hookGrace    = 5 * time.Second
)

// errorHook calls Config.OnError. Each call has its own goroutine.
type errorHook struct {
	node            *Node
	ctx             context.Context // ends when the node has stopped
	slots           chan struct{}   // one value for each call that runs
	backlog         atomic.Int64
	panics, dropped prometheus.Counter
}

// startErrorHook lets the node report its failures. stop waits for the calls that are left.
func (n *Node) startErrorHook() (stop func()) {
	if n.cfg.OnError == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(n.values)
	n.onError = &errorHook{
		node: n, ctx: ctx, slots: make(chan struct{}, hookCalls),
		panics: n.metrics.hook.WithLabelValues("panic"), dropped: n.metrics.hook.WithLabelValues("dropped"),
	}
	return func() {
		defer cancel()
		n.step("let the error hook finish", func() {
			if !n.onError.await() {
				n.log.Warn().Msg("the error hook has not finished; the node stops without it")
			}
		})
	}
}

// await reports whether all calls have ended in time.
func (h *errorHook) await() bool {
	deadline, poll := time.After(hookGrace), time.Tick(10*time.Millisecond)
	for h.backlog.Load() > 0 {
		select {
		case <-poll:
		case <-deadline:
			return false
		case <-h.node.cfg.Abort:
			return false
		}
	}
	return true
}

// report passes a result to the hook if it is a failure. It does not wait. h may be nil.
func (h *errorHook) report(result *store.Result) {
	if h == nil || result.Err == nil {
		return
	}
	size := int64(hookCallSize + len(result.Claim().Payload))
	if before := h.backlog.Add(size) - size; before >= hookBacklog {
		h.backlog.Add(-size)
		h.drop(result)
		return
	}
	go func() {
		defer h.backlog.Add(-size)
		select {
		case h.slots <- struct{}{}:
			defer func() { <-h.slots }()
		case <-h.ctx.Done():
		}
		if h.ctx.Err() != nil {
			h.drop(result)
			return
		}
		h.call(result)
	}()
}

func (h *errorHook) drop(result *store.Result) {
	h.dropped.Inc()
	h.node.limiter.Do("error hook drops", func() {
		h.node.log.Warn().Str("job", result.Claim().ID).Msg("the error hook is too slow; calls are dropped")
	})
}

func (h *errorHook) call(result *store.Result) {
	c, ctx := result.Claim(), h.ctx
	defer func() {
		if v := recover(); v != nil {
			h.panics.Inc()
			h.node.limiter.Do("error hook panics", func() {
				h.node.log.Error().Str("job", c.ID).Err(&queue.PanicError{Value: v, Stack: debug.Stack()}).Msg("the error hook panicked")
			})
		}
	}()
	recorded, _ := result.Failure()
	f := FailedAttempt{Job: c.Detached(), Err: result.Err, Reason: recorded.Reason, Last: result.Verb.State() == queue.Dead}
	if held, ok := f.Err.(*handlerError); ok {
		f.Err = held.err
	}
	if tracing.On() {
		ctx = tracing.WithParent(ctx, c.Traceparent())
	}
	h.node.cfg.OnError(ctx, f)
}
