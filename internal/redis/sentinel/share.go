package sentinel

import (
	"context"
	"encoding"
	"runtime"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// A confirmed call must wait until the replicas have written it to disk. If 100 goroutines each made their own
// call, they would need 100 connections and 100 confirmations. So the concurrent calls of a client share a
// pipeline, like a group commit in a database. The first call is sent at once, and the other 99 are collected
// meanwhile and sent together. A call that is large, blocks, or has little time left is sent alone.

// MaxSharedCall is the size in bytes of the largest call that shares a pipeline. A larger call is sent alone, so
// that other calls need not wait for it.
const MaxSharedCall = 64 << 10

const (
	maxSharedCalls = 256       // the most calls in one pipeline
	maxSharedBytes = 512 << 10 // the most bytes in one pipeline

	// A pipeline ends at the earliest deadline of its calls. So a call with less time than this is sent alone,
	// where it cannot cut other calls short.
	leastTimeToShare = 2 * time.Second

	// A call waits at most this long for the previous pipeline, whose connection may hang.
	longestQueueing = 50 * time.Millisecond
)

// Alone returns a context for calls that must not wait for the payloads of other calls, such as heartbeats. Each
// such call takes its own connection from the pool.
func Alone(ctx context.Context) context.Context { return context.WithValue(ctx, alone, true) }

// sharer lets the concurrent calls of a client share one pipeline. They then need one connection,
// one sync on each server and one confirmation.
//
// A call that finds no pipeline in flight is sent at once. Calls that arrive meanwhile form the next pipeline. That
// is sent when the previous pipeline has ended, when it is full, or after longestQueueing.
type sharer struct {
	send func(context.Context, []redis.Cmder) // it leaves the errors in the commands

	mu      sync.Mutex
	sending *pipeline // the newest pipeline in flight, or nil
	next    *pipeline // the pipeline that new calls join, or nil
}

// pipeline collects the commands of several calls. The goroutine of its first call sends it.
type pipeline struct {
	cmds         []redis.Cmder
	calls, bytes int
	deadline     time.Time // zero: none

	due  chan struct{} // closed when the first caller must send it
	done chan struct{} // closed when the commands have their replies
}

// sharedSize returns the size of a call in bytes, and whether the call may share a pipeline. The size is 0 if the
// call must be sent alone for another reason than its size.
func sharedSize(ctx context.Context, cmds []redis.Cmder) (bytes int, mayShare bool) {
	// The mark confirming means that a hook makes this call while a pipeline is being sent.
	if ctx.Err() != nil || ctx.Value(alone) != nil || ctx.Value(confirming) != nil {
		return 0, false
	}
	if end, ok := ctx.Deadline(); ok && time.Until(end) < leastTimeToShare {
		return 0, false
	}
	for _, cmd := range cmds {
		switch cmd.Name() {
		case "blpop", "xread", "wait":
			return 0, false
		}
		for _, arg := range cmd.Args() {
			bytes += sizeOf(arg)
		}
	}
	return bytes, bytes <= MaxSharedCall
}

func sizeOf(arg any) int {
	const header = 8
	switch v := arg.(type) {
	case string:
		return header + len(v)
	case *string:
		return header + len(*v)
	case []byte:
		return header + len(v)
	case *[]byte:
		return header + len(*v)
	case encoding.BinaryMarshaler:
		b, _ := v.MarshalBinary() // go-redis reports the error
		return header + len(b)
	}
	return 2 * header
}

// do sends the commands of one call, and returns when they have their replies.
func (s *sharer) do(ctx context.Context, cmds []redis.Cmder, bytes int) {
	p, isFirst := s.join(ctx, cmds, bytes)
	if !isFirst {
		<-p.done
		return
	}
	s.awaitTurn(p)
	ctx = context.WithoutCancel(ctx) // the other calls must not fail if this caller gives up
	if !p.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, p.deadline)
		defer cancel()
	}
	defer s.finish(p)
	s.send(ctx, p.cmds)
}

// join adds a call to the next pipeline.
func (s *sharer) join(ctx context.Context, cmds []redis.Cmder, bytes int) (p *pipeline, isFirst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next != nil && s.next.bytes+bytes > maxSharedBytes {
		s.release()
	}
	if s.next == nil {
		s.next = &pipeline{due: make(chan struct{}), done: make(chan struct{})}
	}
	p = s.next
	p.cmds, p.calls, p.bytes = append(p.cmds, cmds...), p.calls+1, p.bytes+bytes
	if end, ok := ctx.Deadline(); ok && (p.deadline.IsZero() || end.Before(p.deadline)) {
		p.deadline = end
	}
	if s.sending == nil || p.calls == maxSharedCalls {
		s.release()
	}
	return p, p.calls == 1
}

// release lets the first caller of the next pipeline send it, if there is such a pipeline. The caller holds mu.
func (s *sharer) release() {
	s.sending, s.next = s.next, nil
	if s.sending != nil {
		close(s.sending.due)
	}
}

// awaitTurn returns when no call can join p any more.
func (s *sharer) awaitTurn(p *pipeline) {
	select {
	case <-p.due:
		return
	default:
	}
	timer := time.NewTimer(longestQueueing)
	defer timer.Stop()
	select {
	case <-p.due:
	case <-timer.C:
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.next == p {
			s.release()
		}
	}
}

// finish wakes the callers of p, whose replies have arrived. The next pipeline is sent once these callers have had
// a moment to join it with their next calls.
func (s *sharer) finish(p *pipeline) {
	expected := s.waiting() + p.calls
	close(p.done)
	handOver := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.sending == p {
			s.release()
		}
	}
	if expected == 1 {
		handOver()
		return
	}
	go func() {
		AwaitCallers(expected, s.waiting)
		handOver()
	}()
}

func (s *sharer) waiting() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		return 0
	}
	return s.next.calls
}

// AwaitCallers gives callers that have just got their replies a moment to come back with their next calls.
// Otherwise the callers would split into two halves that take turns, and each half would wait for a sync of its
// own. It returns when the expected number of callers is waiting, when none has arrived for 100 µs, or after 1 ms.
func AwaitCallers(expected int, waiting func() int) {
	const longestGap, longest = 100 * time.Microsecond, time.Millisecond // short compared with a confirmed call
	const mostYields = 10_000                                            // the clock of a test may stand still
	began := time.Now()
	for seen, lastArrival, yields := waiting(), began, 0; seen < expected && yields < mostYields; yields++ {
		runtime.Gosched() // a timer would take a millisecond
		now := time.Now()
		if n := waiting(); n != seen {
			seen, lastArrival = n, now
		}
		if now.Sub(lastArrival) > longestGap || now.Sub(began) > longest {
			return
		}
	}
}
