package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hibiken/asynq"

	"github.com/kelpiehq/kelpie/internal/lab/aged"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

var record = queue.Define[event]("record")

// rowsSystem is Kelpie or asynq in the measure rows.
type rowsSystem interface {
	// fill stores one job for each event.
	fill(ctx context.Context, events []event) error
	// work starts the clock of the run, and runs the workers until ctx ends.
	work(ctx context.Context, r *rowsRun) error
	// Unfinished counts the jobs that are not completed.
	Unfinished(ctx context.Context) (int, error)
}

// openRows connects the system of a label to the Redis at address.
func openRows(ctx context.Context, label, address string) (_ rowsSystem, closeSystem func() error, err error) {
	if label == "asynq" {
		var system measure.System
		if system, closeSystem, err = openAsynq(contender{Address: address}); err != nil {
			return nil, nil, err
		}
		return asynqRows{system.(*asynqSystem)}, closeSystem, nil
	}
	rdb, err := queue.Open(address)
	if err != nil {
		return nil, nil, err
	}
	client, err := queue.New(rdb, queue.Options{})
	if err != nil {
		return nil, nil, errors.Join(err, rdb.Close())
	}
	stopAging, err := aged.Prepare(ctx, rdb, "kelpie", queue.DefaultQueue)
	if err != nil {
		return nil, nil, errors.Join(err, client.Close(), rdb.Close())
	}
	return kelpieRows{address, client, label == rowsSingle}, func() error {
		stopAging()
		return errors.Join(client.Close(), rdb.Close())
	}, nil
}

type kelpieRows struct {
	address  string
	client   *queue.Client
	isSingle bool
}

func (k kelpieRows) fill(ctx context.Context, events []event) error {
	for some := range slices.Chunk(events, 1000) {
		for _, stored := range record.EnqueueMany(ctx, k.client, some) {
			if stored.Err != nil {
				return stored.Err
			}
		}
	}
	return nil
}

func (k kelpieRows) work(ctx context.Context, r *rowsRun) error {
	n, err := node.New(node.Config{Redis: k.address, Workers: rowsWorkers, Gossip: "off", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	if k.isSingle {
		node.Handle(n, record, func(ctx context.Context, j *queue.Job[event]) error { return r.insert(ctx, j.In) })
	} else {
		node.HandleMany(n, record, node.Many{Size: rowsSize}, func(ctx context.Context, jobs []*queue.Job[event]) error {
			events := make([]event, len(jobs))
			for i, j := range jobs {
				events[i] = j.In
			}
			return r.insert(ctx, events...)
		})
	}
	r.begin()
	return n.Run(ctx)
}

func (k kelpieRows) Unfinished(ctx context.Context) (int, error) {
	q, err := k.client.Queue(ctx, queue.DefaultQueue)
	return int(q.Waiting+q.Delayed+q.Active) - aged.Running, err
}

type asynqRows struct{ *asynqSystem }

// fill gives the jobs of each call a group of their own. asynq takes one set from each group at
// each check, and checks at most once a second, so a single group would allow only rowsSize rows a second.
func (a asynqRows) fill(ctx context.Context, events []event) error {
	errs := make([]error, 50)
	var all sync.WaitGroup
	for caller := range errs {
		all.Go(func() {
			for i := caller; i < len(events) && errs[caller] == nil; i += len(errs) {
				payload, _ := json.Marshal(events[i]) // a number and a string
				_, errs[caller] = a.client.EnqueueContext(ctx, asynq.NewTask(record.Name(), payload), asynq.Group(strconv.Itoa(i/rowsSize)))
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

func (a asynqRows) work(ctx context.Context, r *rowsRun) error {
	join := func(_ string, tasks []*asynq.Task) *asynq.Task {
		r.begin() // the second before the first check does not count
		payloads := make([][]byte, len(tasks))
		for i, t := range tasks {
			payloads[i] = t.Payload()
		}
		return asynq.NewTask(record.Name(), slices.Concat([]byte("["), bytes.Join(payloads, []byte(",")), []byte("]")))
	}
	s := asynq.NewServerFromRedisClient(a.rdb, asynq.Config{
		Concurrency: rowsWorkers, LogLevel: asynq.FatalLevel, JanitorInterval: time.Hour, TaskCheckInterval: 10 * time.Millisecond,
		GroupAggregator: asynq.GroupAggregatorFunc(join), GroupMaxSize: rowsSize, GroupGracePeriod: time.Second,
	})
	return serveAsynq(ctx, s, func(payload []byte) {
		var events []event
		err := json.Unmarshal(payload, &events)
		if err == nil {
			err = r.insert(ctx, events...)
		}
		if err != nil {
			r.fail(err)
		}
	})
}
