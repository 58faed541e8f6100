package sentinel

import (
	"context"
	"encoding"
	"runtime"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// MaxSharedCall is the size in bytes of the largest call that shares a pipeline. Others need not
// wait for a larger one.
const MaxSharedCall = 64 << 10

const (
	maxSharedCalls = 256       // in one pipeline
	maxSharedBytes = 512 << 10 // the same

	// A pipeline ends at the first deadline of its calls. So a call with less time goes alone.
	leastTimeToShare = 2 * time.Second

	// A call waits at most so long for the pipeline before it, whose connection may hang.
	longestQueueing = 50 * time.Millisecond
)

// Alone marks calls that must not wait for the payloads of others, such as heartbeats. Each takes a
// connection of the pool.
func Alone(ctx context.Context) context.Context { return context.WithValue(ctx, alone, true) }

// sharer lets the concurrent calls of a client share one pipeline. They then need one connection,
// one sync on each server and one confirmation.
//
// A call that finds no pipeline in flight is sent at once. Calls that arrive meanwhile form the next
// one. It is sent when the one before it has ended, when it is full, or after longestQueueing.
type sharer struct {
	send func(context.Context, []redis.Cmder) // it leaves the errors in the commands

	mu      sync.Mutex
	sending *pipeline // the newest one in flight, or nil
	next    *pipeline // the one that calls join, or nil
}

// pipeline has the commands of some calls. Its first caller sends it.
type pipeline struct {
	cmds         []redis.Cmder
	calls, bytes int
	deadline     time.Time // zero: none

	due  chan struct{} // closed when the first caller must send it
	done chan struct{} // closed when the commands have their replies
}

// sharedSize returns whether a call may share a pipeline, and its bytes if only they decide that.
func sharedSize(ctx context.Context, cmds []redis.Cmder) (bytes int, mayShare bool) {
	if ctx.Err() != nil || ctx.Value(alone) != nil || ctx.Value(confirming) != nil { // the last is a call of a hook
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
	ctx = context.WithoutCancel(ctx) // the others must not depend on this caller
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

// release lets the next pipeline go, if there is one. The caller holds mu.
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

// finish hands out the replies of p. The next pipeline goes when their callers had time to join it.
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

// AwaitCallers gives callers that have just got their replies a moment to come back with their next
// calls. Otherwise two halves of them would take turns, and each half would wait for the disks alone.
// It returns when the expected number waits, or when no more arrive.
func AwaitCallers(expected int, waiting func() int) {
	const longestGap, longest = 100 * time.Microsecond, time.Millisecond // short beside a confirmed call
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
