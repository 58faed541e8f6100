package sweeper

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// lookForFlowsEvery is how often a sweeper without flows checks that there are none. It matters only
// if a failover has lost the sign of the first flow.
const lookForFlowsEvery = time.Minute

// runFlows advances the flows until ctx ends. It has goroutines and connections of its own, so a large
// flow delays no other loop. It begins when the registry says that a flow was started.
func (t *term) runFlows(ctx context.Context) {
	for !t.hasFlows.Load() {
		if pause(ctx, lookForFlowsEvery, t.flowsFound) && t.flows.Needed(ctx) {
			space := t.s.o.Space.Store()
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

// noteFlows starts the work on flows.
func (t *term) noteFlows() {
	t.hasFlows.Store(true)
	notify(t.flowsFound)
}

// flowPokeGap is the least time between the pokes of flows that start in quick succession.
const flowPokeGap = 5 * time.Millisecond

// pauseIfFlowsPour is called after a poke for flows, and pauses if the poke before has only just come. Otherwise each of
// 1,000 starts in a second would cost Redis a poke of its own.
func (t *term) pauseIfFlowsPour(ctx context.Context) {
	if time.Since(t.flowPokedAt) < flowPokeGap {
		pause(ctx, flowPokeGap, nil)
	}
	t.flowPokedAt = time.Now()
}
