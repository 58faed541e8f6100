package flows

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file lets the passes (pass.go) of different flows share their calls to Redis. A round trip and the start of a
// script cost Redis much more than the one job that a pass of a small flow handles.
//
// Example: the jobs of 50 flows end together, and the dispatcher starts 50 passes. Each pass stops at its read
// until the others have got there too, and one pipeline then reads the 50 records. In the same way, one call (the
// "look") asks the queue about the 50 jobs, one script saves the 50 flows, and one call enqueues the next 50 jobs.
// A pass that runs alone waits for nobody. Each pass still makes its own calls in their order, and gets its own
// results.

const (
	// gatherFor is how long a call waits for the next pass to join it. It matters only if a pass is slow, for example
	// because its queue does not answer.
	gatherFor = 2 * time.Millisecond

	// A pass shares a call only if it adds at most so many jobs and bytes.
	maxSharedJobs  = 12
	maxSharedBytes = 16 << 10

	// maxSharedArgs keeps a shared call within the 3,999 arguments that some Redis services allow.
	maxSharedArgs = 3900
	// argsPerJob is the most arguments that a job adds to a call to a queue. So such a call has under 1,000 jobs.
	argsPerJob = 4
)

// load is about how much a pass adds to a call. A call is full at maxSharedArgs or 1 MiB, so that it keeps Redis busy
// for a few ms at most.
type load struct{ args, bytes int }

// gatherer collects the calls of running passes.
type gatherer struct {
	patience time.Duration // gatherFor, except in tests that count calls

	mu      sync.Mutex
	passes  int                      // how many passes are running
	waiting int                      // how many of them wait in a call that has not been sent
	open    map[callKind]*sharedCall // the calls that have not been sent
}

// callKind says which calls can be sent as one.
type callKind struct {
	stage      stage
	queue      string
	round      int64
	cancelling bool
}

// stage is the place of a call in a pass.
type stage int

const (
	readingRecord stage = iota
	readingJobs
	looking
	saving
	enqueuing
)

// sharedCall is one call to Redis with the parts of several passes.
type sharedCall struct {
	parts       []any
	load        load
	timeout     *time.Timer
	ready, done chan struct{} // closed when the call may be sent, and when its results are in the parts
}

func (c *sharedCall) hasRoomFor(more load) bool {
	return c.load.args+more.args <= maxSharedArgs && c.load.bytes+more.bytes <= store.MaxBatchBytes
}

// count changes the number of running passes.
func (g *gatherer) count(change int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.passes += change
	g.releaseIfAllWait()
}

// releaseIfAllWait lets the calls of the earliest stage go if no pass is left that could join one. The calls of later
// stages go on waiting, so that the passes which are behind can catch up. The caller has locked g.mu.
func (g *gatherer) releaseIfAllWait() {
	if g.waiting < g.passes {
		return
	}
	earliest := enqueuing
	for kind := range g.open {
		earliest = min(earliest, kind.stage)
	}
	for kind, call := range g.open {
		if kind.stage == earliest {
			g.release(kind)
		} else {
			call.timeout.Reset(g.patience)
		}
	}
}

// release closes a call for further parts, and lets it go. The caller has locked g.mu.
func (g *gatherer) release(kind callKind) {
	call := g.open[kind]
	delete(g.open, kind)
	g.waiting -= len(call.parts)
	close(call.ready)
}

// share adds a pass's part to the open call of its kind, and returns when that call has been made. Only the first
// pass of a call runs its function "send", which gets the parts of all passes and must store the results in them.
func share[Part any](g *gatherer, kind callKind, adds load, part *Part, send func([]*Part)) {
	g.mu.Lock()
	call, joins := g.open[kind]
	if joins && !call.hasRoomFor(adds) {
		g.release(kind)
		joins = false
	}
	if !joins {
		call = &sharedCall{timeout: time.NewTimer(g.patience), ready: make(chan struct{}), done: make(chan struct{})}
		g.open[kind] = call
	}
	call.timeout.Reset(g.patience)
	call.load.args += adds.args
	call.load.bytes += adds.bytes
	call.parts = append(call.parts, part)
	g.waiting++
	g.releaseIfAllWait()
	g.mu.Unlock()
	if joins {
		<-call.done
		return
	}

	defer close(call.done)
	select {
	case <-call.ready:
	case <-call.timeout.C:
		g.mu.Lock()
		if g.open[kind] == call {
			g.release(kind)
		}
		g.mu.Unlock()
	}
	parts := make([]*Part, len(call.parts))
	for i, one := range call.parts {
		parts[i] = one.(*Part)
	}
	send(parts)
}

// pipelinePart is what one pass adds to a shared pipeline on the keys of the flows.
type pipelinePart struct {
	add  func(store.Pipe)
	cmds []redis.Cmder
	now  *redis.TimeCmd
}

// sharePipeline sends the commands that the function "add" puts into a pipeline, together with the commands of
// other passes. It returns the first error of the caller's own commands, so a damaged flow does not affect the
// others. For the stage readingRecord it also returns Redis's time. The argument "bytes" estimates how large the
// replies are.
func (r *Runner) sharePipeline(ctx context.Context, at stage, bytes int, add func(store.Pipe)) (now time.Time, err error) {
	own := &pipelinePart{add: add}
	share(&r.calls, callKind{stage: at}, load{bytes: bytes}, own, func(parts []*pipelinePart) {
		pipe := r.store.Pipeline()
		for _, part := range parts {
			before := pipe.Len()
			part.add(pipe)
			part.cmds = pipe.Cmds()[before:]
		}
		clock := &redis.TimeCmd{}
		if at == readingRecord {
			clock = pipe.Time(ctx)
		}
		store.SendPipeline(ctx, pipe)
		for _, part := range parts {
			part.now = clock
		}
	})
	return own.now.Val(), store.PipelineError(own.cmds, own.now.Err())
}

// mayShare reports whether the pass may put some jobs into a shared call to a queue. A flow whose calls have failed
// lately makes its own calls, so that it cannot make the calls of healthy flows fail again and again.
func (p *pass) mayShare(jobs []flowrules.Job) bool {
	return len(jobs) <= maxSharedJobs && !p.runner.setbacks.has(p.UID)
}
