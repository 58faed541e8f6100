package flows

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// beforeCall is a hook that sees each command or pipeline before it is sent.
type beforeCall func(context.Context, []redis.Cmder)

func (beforeCall) DialHook(next redis.DialHook) redis.DialHook { return next }

func (see beforeCall) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		see(ctx, []redis.Cmder{cmd})
		return next(ctx, cmd)
	}
}

func (see beforeCall) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		see(ctx, cmds)
		return next(ctx, cmds)
	}
}

// chains has flows whose steps run one after the other, in the queue q.
type chains struct {
	*testing.T
	server *redistest.Server
	client *queue.Client
	worker *jobrun.Session
}

func newChains(t *testing.T) *chains {
	t.Parallel()
	server := redistest.Dedicated(t)
	client := testkit.Must(queue.New(server.Client(t), queue.Options{}))
	return &chains{t, server, client, testkit.Must(jobrun.NewSession(store.Of(client), "n-1"))}
}

func (c *chains) start(steps int) *Flow { return c.startIn("q", steps) }

func (c *chains) startIn(queueName string, steps int) *Flow {
	d := testkit.Must(NewDraft(c.client, "", 0))
	var after []string
	for i := range steps {
		name := fmt.Sprint("s", i)
		request := queue.Request{Kind: "k", JobOptions: queue.JobOptions{Queue: queueName}}
		testkit.Check(c, d.Step(c.Context(), Definition{Name: name, Request: request, After: after}))
		testkit.Check(c, d.Job(c.Context(), name, []byte("1")))
		after = []string{name}
	}
	return testkit.Must(d.Start(c.Context()))
}

// run runs a Runner until the test ends. see gets its calls.
func (c *chains) run(see beforeCall) {
	rdb := c.server.Client(c.T)
	rdb.AddHook(see)
	runner := NewRunner(testkit.Must(queue.New(rdb, queue.Options{})), nil)
	var running sync.WaitGroup
	running.Go(func() { runner.Run(c.Context()) })
	c.Cleanup(running.Wait)
}

// complete completes all waiting jobs until a flow has completed.
func (c *chains) complete(f *Flow) {
	testkit.Eventually(c, "the flow completes", func() bool {
		var results []*jobrun.Result
		for _, claim := range testkit.Must(c.worker.Fetch(c.Context(), "q", jobrun.Fetch{Want: 100})).Claims {
			results = append(results, claim.Settle("n", nil))
		}
		testkit.Must(c.worker.Fetch(c.Context(), "q", jobrun.Fetch{Settle: results}))
		testkit.Check(c, f.Refresh(c.Context()))
		return f.State == Completed
	})
}

func isReadOf(uid string, cmds []redis.Cmder) bool {
	return slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool {
		return cmd.Name() == "hmget" && strings.HasSuffix(cmd.Args()[1].(string), uid+":record")
	})
}

func TestABlockedFlowHoldsUpNoOtherAndGetsNoSecondPass(t *testing.T) {
	c := newChains(t)
	blocked, release := c.startIn("slow", 1), make(chan struct{})
	var others []*Flow
	for range 2*passesAtOnce + 8 { // more than a page of due flows
		others = append(others, c.start(3))
	}
	var passes atomic.Int64
	uid := blocked.UID() // complete changes the handle
	c.run(func(_ context.Context, cmds []redis.Cmder) {
		if isReadOf(uid, cmds) {
			passes.Add(1)
		}
		if strings.Contains(cmds[0].String(), "{slow}:jobs") && cmds[0].Name() == "evalsha" {
			select {
			case <-release:
			case <-t.Context().Done():
			}
		}
	})
	for _, f := range others {
		c.complete(f)
	}
	if n := passes.Load(); n != 1 {
		t.Errorf("the blocked flow has had %d passes, want 1", n)
	}
	close(release)
	testkit.Eventually(t, "the blocked flow goes on", func() bool {
		return store.Of(c.client).Redis.HLen(t.Context(), store.Of(c.client).Keys.Of("slow", "jobs")).Val() == 1
	})
}

func TestFlowsThatAlwaysFailHoldUpNoOther(t *testing.T) {
	c := newChains(t)
	s := store.Of(c.client)
	var damaged *Flow
	for range 5 * passesAtOnce {
		damaged = c.start(1)
		testkit.Check(t, s.Redis.HSet(t.Context(), s.Keys.Flow(damaged.UID(), "record"), "plan", "?").Err())
	}
	healthy := c.start(3)
	var passes atomic.Int64
	c.run(func(_ context.Context, cmds []redis.Cmder) {
		if isReadOf(damaged.UID(), cmds) {
			passes.Add(1)
		}
	})
	c.complete(healthy)
	testkit.Eventually(t, "a damaged flow is tried again", func() bool { return passes.Load() > 1 })
}
