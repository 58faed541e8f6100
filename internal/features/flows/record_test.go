package flows

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// spy sees each command before it is sent.
type spy func(redis.Cmder)

func (spy) DialHook(next redis.DialHook) redis.DialHook { return next }

func (s spy) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		s(cmd)
		return next(ctx, cmd)
	}
}

func (s spy) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			s(cmd)
		}
		return next(ctx, cmds)
	}
}

// ElastiCache Serverless refuses a command with more than 3,999 arguments.
func TestManyAddedJobsNeedFewArguments(t *testing.T) {
	t.Parallel()
	rdb := redistest.Dedicated(t).Client(t)
	rdb.AddHook(spy(func(cmd redis.Cmder) {
		if len(cmd.Args()) > 3999 {
			t.Errorf("%s has %d arguments", cmd.Name(), len(cmd.Args()))
		}
	}))
	c := must(queue.New(rdb, queue.Options{}))
	d, runner := must(NewDraft(c, "f", 0)), NewRunner(c, nil)
	must(0, d.Step(background, Definition{Name: "a", Request: queue.Request{Kind: "k"}, AddsTo: []string{"a"}}))
	must(0, d.Job(background, "a", nil))
	f := must(d.Start(background))
	must(runner.Settle(background))
	job := must(must(jobrun.NewSession(store.Of(c), "worker")).Fetch(background, queue.DefaultQueue, jobrun.Fetch{Want: 1})).Claims[0]
	for range 1100 {
		must(0, jobrun.AddJob(job, "a", []byte("A1 2 3 \x00")))
	}
	must(jobrun.SettleResumed(background, store.Of(c), job.Queue, []*jobrun.Result{job.Settle("node", nil)}))
	must(runner.Settle(background))
	if must(0, f.Refresh(background)); f.Steps[0].Jobs != 1101 || must(c.Queue(background, job.Queue)).Waiting != 1100 {
		t.Errorf("%+v", f.Steps[0])
	}
}
