package main

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/lab/aged"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

var box = outbox.Table{Dialect: outbox.Postgres}

const ordersTable = "CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, customer text NOT NULL, cents integer NOT NULL);"

// placeOrder is the transaction of both systems: a row of the application, and its jobs.
func placeOrder(ctx context.Context, pool *pgxpool.Pool, insertJobs func(pgx.Tx) error) error {
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "INSERT INTO orders (customer, cents) VALUES ($1, $2)", "ada@example.org", 1700); err != nil {
			return err
		}
		return insertJobs(tx)
	})
}

// outboxSystem is Kelpie behind an outbox in River's PostgreSQL.
type outboxSystem struct {
	contender
	pool   *pgxpool.Pool
	rdb    *redis.Client
	client *queue.Client

	stopAging func() // nil in the process of the workers
}

func openOutbox(ctx context.Context, c contender) (measure.System, func() error, error) {
	rdb, err := queue.Connect(c.Redis)
	if err != nil {
		return nil, nil, err
	}
	client, err := queue.New(rdb, queue.Options{})
	if err != nil {
		return nil, nil, errors.Join(err, rdb.Close())
	}
	pool, err := openPool(ctx, c.Address)
	if err != nil {
		return nil, nil, errors.Join(err, client.Close(), rdb.Close())
	}
	o := &outboxSystem{contender: c, pool: pool, rdb: rdb, client: client}
	return o, o.close, nil
}

func (o *outboxSystem) close() (err error) {
	if o.stopAging != nil {
		o.stopAging()
		err = o.rdb.FlushAll(context.Background()).Err()
	}
	o.pool.Close()
	return errors.Join(err, o.client.Close(), o.rdb.Close())
}

// age empties Redis, which belongs to this program, and prepares a queue that has worked for an hour.
func (o *outboxSystem) age(ctx context.Context) (err error) {
	if o.stopAging != nil {
		o.stopAging()
	}
	if err := o.rdb.FlushAll(ctx).Err(); err != nil {
		return err
	}
	o.stopAging, err = aged.Prepare(context.WithoutCancel(ctx), o.rdb, "kelpie", queue.DefaultQueue)
	return err
}

func (o *outboxSystem) Enqueue(ctx context.Context, jobs []measure.Job) error {
	requests := make([]queue.Request, len(jobs))
	for i, j := range jobs {
		requests[i] = queue.Request{Kind: "noop", Payload: j.Payload}
	}
	return placeOrder(ctx, o.pool, func(tx pgx.Tx) error {
		s, err := box.InsertContext(ctx, requests...)
		if err == nil {
			_, err = tx.Exec(ctx, s.SQL, s.Args...)
		}
		return err
	})
}

// Work runs a node with a relay. The callers are in another process, so nobody calls Wake.
func (o *outboxSystem) Work(ctx context.Context, workers int, handle func([]byte)) error {
	db := stdlib.OpenDBFromPool(o.pool)
	defer db.Close()
	relay, err := outbox.NewRelay(db, box, o.client, outbox.RelayOptions{})
	if err != nil {
		return err
	}
	n, err := node.New(node.Config{Redis: o.Redis, Workers: workers, Gossip: "off", AllowJobLoss: true, Log: zerolog.Nop()})
	if err != nil {
		return err
	}
	n.AddRelay(relay)
	node.Handle(n, queue.Define[[]byte]("noop"), func(_ context.Context, j *queue.Job[[]byte]) error {
		handle(j.In)
		return nil
	})
	return n.Run(ctx)
}

// Unfinished counts rows and jobs, so a run also waits until the relay has deleted the last row.
func (o *outboxSystem) Unfinished(ctx context.Context) (rows int, err error) {
	if err := o.pool.QueryRow(ctx, "SELECT count(*) FROM kelpie_outbox").Scan(&rows); err != nil {
		return 0, err
	}
	q, err := o.client.Queue(ctx, queue.DefaultQueue)
	return rows + int(q.Waiting+q.Delayed+q.Active) - aged.Running, err
}

// Clear empties the tables as River's Clear does, and prepares Kelpie's queue anew.
func (o *outboxSystem) Clear(ctx context.Context) error {
	if _, err := o.pool.Exec(ctx, "TRUNCATE kelpie_outbox, orders; ANALYZE kelpie_outbox"); err != nil {
		return err
	}
	return o.age(ctx)
}

// Usage reads the CPU time of PostgreSQL and Redis together.
func (o *outboxSystem) Usage(ctx context.Context) (u measure.Usage, err error) {
	if u.CPU, err = cpuOf(o.PID); err != nil || u.CPU < 0 {
		return u, err
	}
	info, err := o.rdb.InfoMap(ctx, "cpu").Result()
	for _, name := range []string{"used_cpu_user", "used_cpu_sys"} {
		seconds, bad := strconv.ParseFloat(info["CPU"][name], 64)
		u.CPU, err = u.CPU+seconds, cmp.Or(err, bad)
	}
	return u, err
}
