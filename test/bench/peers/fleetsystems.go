package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

const fleetKind = "work"

// fleetSystem is Kelpie or asynq in the measure fleet.
type fleetSystem interface {
	// runNode runs one node until ctx ends.
	runNode(ctx context.Context, number int, handle func(payload []byte)) error
	// started counts the nodes that Redis knows.
	started(ctx context.Context) int
	// isComplete reports that all nodes have joined.
	isComplete(ctx context.Context) bool
	enqueue(ctx context.Context, name string, payload []byte, delay time.Duration) error
}

// open connects a system to the Redis at addr, and sets the limits of its queues.
func (c *fleetCase) open(ctx context.Context, name, addr string) (_ fleetSystem, closeSystem func() error, err error) {
	if name == "asynq" {
		rdb := redis.NewClient(&redis.Options{Addr: addr})
		return &asynqFleet{c, rdb, asynq.NewClientFromRedisClient(rdb)}, rdb.Close, nil
	}
	rdb, err := queue.Open("redis://" + addr)
	if err != nil {
		return nil, nil, err
	}
	client, err := queue.New(rdb, queue.Options{})
	if err != nil {
		return nil, nil, errors.Join(err, rdb.Close())
	}
	closeSystem = func() error { return errors.Join(client.Close(), rdb.Close()) }
	for i, name := range c.queueNames() {
		err = client.CreateQueue(ctx, name)
		if err == nil && c.limit > 0 && i == 0 {
			err = client.Limit(ctx, name, int(c.limit))
		}
		if err == nil && c.rate > 0 {
			err = client.SetLimits(ctx, name, queue.Limits{Rate: &queue.Rate{Jobs: int(c.rate), Per: c.per}})
		}
		if err != nil {
			return nil, nil, errors.Join(err, closeSystem())
		}
	}
	return &kelpieFleet{c, addr, client}, closeSystem, nil
}

type kelpieFleet struct {
	*fleetCase
	addr   string
	client *queue.Client
}

func (k *kelpieFleet) runNode(ctx context.Context, number int, handle func([]byte)) error {
	c := node.Config{Redis: "redis://" + k.addr, Name: fmt.Sprintf("worker-%03d", number), Workers: k.workers, Gossip: "off", Logger: slog.New(slog.DiscardHandler)}
	if k.gossip {
		c.Gossip = "127.0.0.1:0"
	}
	if k.kindMax > 0 {
		c.KindMax = map[string]int{fleetKind: int(k.kindMax)}
	}
	for _, name := range k.queueNames() {
		c.Queues = append(c.Queues, node.Queue{Name: name})
	}
	n, err := node.New(c)
	if err != nil {
		return err
	}
	node.Handle(n, queue.Define[[]byte](fleetKind), func(_ context.Context, j *queue.Job[[]byte]) error {
		handle(j.In)
		return nil
	})
	return n.Run(ctx)
}

// agedSessions counts the session that holds the running jobs of the prepared queues.
const agedSessions = 1

func (k *kelpieFleet) started(ctx context.Context) int {
	s := store.Of(k.client)
	return int(s.Redis.ZCard(ctx, s.Keys.Shared("sessions")).Val()) - agedSessions
}

func (k *kelpieFleet) isComplete(ctx context.Context) bool {
	nodes, _ := k.client.Nodes(ctx)                                                         // the caller asks again
	nodes = slices.DeleteFunc(nodes, func(n queue.NodeInfo) bool { return n.Workers == 0 }) // the aged session
	for _, n := range nodes {
		if k.gossip && n.KnownMembers() < k.nodes {
			return false
		}
	}
	return len(nodes) == k.nodes
}

func (k *kelpieFleet) enqueue(ctx context.Context, name string, payload []byte, delay time.Duration) error {
	_, err := k.client.Enqueue(ctx, queue.Request{Kind: fleetKind, Payload: payload, JobOptions: queue.JobOptions{Queue: name, Delay: delay}})
	return err
}

type asynqFleet struct {
	*fleetCase
	rdb    *redis.Client
	client *asynq.Client
}

func (a *asynqFleet) runNode(ctx context.Context, _ int, handle func([]byte)) error {
	c := asynq.Config{Concurrency: a.workers, Queues: map[string]int{}, LogLevel: asynq.FatalLevel}
	for _, name := range a.queueNames() {
		c.Queues[name] = 1
	}
	return serveAsynq(ctx, asynq.NewServer(asynq.RedisClientOpt{Addr: a.rdb.Options().Addr}, c), handle)
}

func (a *asynqFleet) started(ctx context.Context) int {
	return int(a.rdb.ZCard(ctx, "asynq:servers").Val())
}

func (a *asynqFleet) isComplete(ctx context.Context) bool { return a.started(ctx) == a.nodes }

func (a *asynqFleet) enqueue(ctx context.Context, name string, payload []byte, delay time.Duration) error {
	_, err := a.client.EnqueueContext(ctx, asynq.NewTask(fleetKind, payload), asynq.Queue(name), asynq.ProcessIn(delay))
	return err
}
