package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/lab/measure"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
)

var asynqSettings = []string{
	"Concurrency is the number of workers; all queues have the weight 1, and none has a strict priority",
	"PoolSize 64: more connections than its default of 10 per core, so that no acknowledgement waits for one",
	"LogLevel fatal, JanitorInterval an hour: nothing but the load",
	"eager: TaskCheckInterval 10 ms and DelayedTaskCheckInterval 100 ms in place of its defaults of 1 s and 5 s",
	"rows: a group for each 1,000 jobs, GroupMaxSize 1,000, the least GroupGracePeriod of 1 s, TaskCheckInterval 10 ms; the second before its first check does not count",
}

type asynqSystem struct {
	contender
	rdb    *redis.Client
	client *asynq.Client
	queues []string
	sent   atomic.Int64 // jobs; they go to the queues in turn
}

func openAsynq(c contender) (measure.System, func() error, error) {
	o, err := redisurl.ParseURL(c.Address)
	if err != nil {
		return nil, nil, err
	}
	rdb := redis.NewClient(&redis.Options{Addr: o.Addr, PoolSize: 64})
	a := &asynqSystem{contender: c, rdb: rdb, client: asynq.NewClientFromRedisClient(rdb), queues: []string{"default"}}
	for i := 1; i < c.Queues; i++ {
		a.queues = append(a.queues, fmt.Sprint("q", i))
	}
	return a, rdb.Close, nil
}

// Enqueue stores many jobs one by one from 50 goroutines: asynq has no call for many.
func (a *asynqSystem) Enqueue(ctx context.Context, jobs []measure.Job) error {
	if len(jobs) == 1 {
		return a.enqueue(ctx, jobs[0])
	}
	var next atomic.Int64
	errs := make([]error, 50)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() {
			for errs[i] == nil {
				n := int(next.Add(1)) - 1
				if n >= len(jobs) {
					return
				}
				errs[i] = a.enqueue(ctx, jobs[n])
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

func (a *asynqSystem) enqueue(ctx context.Context, j measure.Job) error {
	opts := []asynq.Option{asynq.Retention(a.Retention), asynq.Queue(a.queues[int(a.sent.Add(1))%len(a.queues)])}
	if !j.Due.IsZero() {
		opts = append(opts, asynq.ProcessAt(j.Due))
	}
	_, err := a.client.EnqueueContext(ctx, asynq.NewTask("noop", j.Payload), opts...)
	return err
}

func (a *asynqSystem) Work(ctx context.Context, workers int, handle func([]byte)) error {
	c := asynq.Config{Concurrency: workers, LogLevel: asynq.FatalLevel, JanitorInterval: time.Hour, Queues: map[string]int{}}
	for _, name := range a.queues {
		c.Queues[name] = 1
	}
	if a.Eager {
		c.TaskCheckInterval, c.DelayedTaskCheckInterval = 10*time.Millisecond, 100*time.Millisecond
	}
	return serveAsynq(ctx, asynq.NewServerFromRedisClient(a.rdb, c), handle)
}

// serveAsynq runs a server until ctx ends.
func serveAsynq(ctx context.Context, s *asynq.Server, handle func([]byte)) error {
	err := s.Start(asynq.HandlerFunc(func(_ context.Context, t *asynq.Task) error {
		handle(t.Payload())
		return nil
	}))
	if err != nil {
		return err
	}
	<-ctx.Done()
	s.Shutdown()
	return nil
}

// Unfinished reads the keys. The Inspector of asynq would measure memory, too.
func (a *asynqSystem) Unfinished(ctx context.Context) (int, error) {
	pipe := a.rdb.Pipeline()
	var counts []*redis.IntCmd
	for _, name := range a.queues {
		key := "asynq:{" + name + "}:"
		counts = append(counts, pipe.LLen(ctx, key+"pending"), pipe.LLen(ctx, key+"active"), pipe.ZCard(ctx, key+"scheduled"), pipe.ZCard(ctx, key+"retry"))
	}
	_, err := pipe.Exec(ctx)
	sum := 0
	for _, c := range counts {
		sum += int(c.Val())
	}
	return sum, err
}
