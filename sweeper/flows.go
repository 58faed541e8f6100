package sweeper

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// A flow is a graph of steps, and the sweeper enqueues each step when the steps that it waits for have ended.
// Package flows does that work. Many namespaces never use flows, and should not pay for them. So the sweeper starts
// that work only once the field "flows" of the namespace's hash "meta" in Redis says that a flow was started.

// lookForFlowsEvery is how often a sweeper that knows of no flows checks that there really are none. The check
// matters only if a failover has lost the field that the first flow has set.
const lookForFlowsEvery = time.Minute

// runFlows waits until a flow was started, and then advances the flows until ctx ends. That work has its own
// goroutines and connections, so a large flow delays no other loop.
func (t *term) runFlows(ctx context.Context) {
	for !t.hasFlows.Load() {
		if pause(ctx, lookForFlowsEvery, t.flowsFound) && t.flows.Needed(ctx) {
			space := store.Of(t.s.o.Space)
			t.s.record(ctx, "run flows", space.Force(ctx, func(pipe store.Pipe) { pipe.HSet(ctx, space.Keys.Shared("meta"), "flows", "1") }))
			t.noteFlows()
		}
		if ctx.Err() != nil {
			return
		}
	}
	t.s.waiters.Go(func() { t.rescanFlows(ctx) })
	t.flows.Run(ctx)
}

// noteFlows records that the namespace has flows, which lets runFlows begin.
func (t *term) noteFlows() {
	t.hasFlows.Store(true)
	notify(t.flowsFound)
}

// flowPokeGap is the shortest time between two pokes for flows. A poke is a message from Redis that wakes the
// sweeper.
const flowPokeGap = 5 * time.Millisecond

// pauseIfFlowsPour is called after a poke for flows. It pauses for 5 ms if the previous poke came less than 5 ms
// ago. The flows that start during the pause share one poke. Otherwise, 1,000 starts in a second would cost Redis
// 1,000 pokes.
func (t *term) pauseIfFlowsPour(ctx context.Context) {
	if time.Since(t.flowPokedAt) < flowPokeGap {
		pause(ctx, flowPokeGap, nil)
	}
	t.flowPokedAt = time.Now()
}
