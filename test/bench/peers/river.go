package main

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"

	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

var riverSettings = []string{
	"riverpgxv5 on a pgx pool of 30 connections a process",
	"bulk is InsertMany, which returns the rows, as Kelpie returns each job's id and outcome; blind, and to fill the table: InsertManyFast, which copies them",
	"MaxWorkers is the number of workers; FetchCooldown 2 ms and FetchPollInterval 20 ms, as in its own bench, in place of 100 ms and 1 s, also where it only inserts: the cooldown holds back its notifications too",
	"no JobTimeout; completed jobs stay, it removes them later",
}

// riverArgs is a payload, stored as it is.
type riverArgs []byte

func (riverArgs) Kind() string                    { return "noop" }
func (a riverArgs) MarshalJSON() ([]byte, error)  { return a, nil }
func (a *riverArgs) UnmarshalJSON(b []byte) error { *a = append((*a)[:0], b...); return nil }

type riverWorker struct {
	river.WorkerDefaults[riverArgs]
	handle func([]byte)
}

func (w *riverWorker) Work(_ context.Context, j *river.Job[riverArgs]) error {
	w.handle(j.Args)
	return nil
}

type riverSystem struct {
	contender
	pool   *pgxpool.Pool
	client *river.Client[pgx.Tx]
}

func openRiver(ctx context.Context, c contender) (measure.System, func() error, error) {
	pool, err := openPool(ctx, c.Address)
	if err != nil {
		return nil, nil, err
	}
	client, err := river.NewClient(riverpgxv5.New(pool), riverConfig())
	if err != nil {
		pool.Close()
		return nil, nil, err
	}
	return &riverSystem{c, pool, client}, func() error { pool.Close(); return nil }, nil
}

func riverConfig() *river.Config {
	return &river.Config{
		FetchCooldown: 2 * time.Millisecond, FetchPollInterval: 20 * time.Millisecond, JobTimeout: -1, Logger: slog.New(slog.DiscardHandler),
	}
}

func (r *riverSystem) Enqueue(ctx context.Context, jobs []measure.Job) error {
	params := make([]river.InsertManyParams, len(jobs))
	for i, j := range jobs {
		params[i].Args = riverArgs(j.Payload)
		if !j.Due.IsZero() {
			params[i].InsertOpts = &river.InsertOpts{ScheduledAt: j.Due}
		}
	}
	n := 1
	var err error
	switch {
	case r.Transactions:
		err = placeOrder(ctx, r.pool, func(tx pgx.Tx) (err error) {
			n, err = r.insertTx(ctx, tx, params)
			return err
		})
	case len(jobs) == 1:
		_, err = r.client.Insert(ctx, params[0].Args, params[0].InsertOpts)
	case r.Blind:
		n, err = r.client.InsertManyFast(ctx, params)
	default:
		rows, many := r.client.InsertMany(ctx, params)
		n, err = len(rows), many
	}
	if err == nil && n != len(jobs) {
		err = fmt.Errorf("it stored %d of %d jobs", n, len(jobs))
	}
	return err
}

func (r *riverSystem) insertTx(ctx context.Context, tx pgx.Tx, params []river.InsertManyParams) (int, error) {
	switch {
	case len(params) == 1:
		_, err := r.client.InsertTx(ctx, tx, params[0].Args, params[0].InsertOpts)
		return 1, err
	case r.Blind:
		return r.client.InsertManyFastTx(ctx, tx, params)
	}
	rows, err := r.client.InsertManyTx(ctx, tx, params)
	return len(rows), err
}

func (r *riverSystem) Work(ctx context.Context, workers int, handle func([]byte)) error {
	config := riverConfig()
	config.Workers = river.NewWorkers()
	river.AddWorker(config.Workers, &riverWorker{handle: handle})
	config.Queues = map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: workers}}
	c, err := river.NewClient(riverpgxv5.New(r.pool), config)
	if err != nil {
		return err
	}
	if err := c.Start(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	<-ctx.Done()
	return c.Stop(context.WithoutCancel(ctx))
}

// Unfinished asks for single states, so that the index of the table serves.
func (r *riverSystem) Unfinished(ctx context.Context) (n int, err error) {
	err = r.pool.QueryRow(ctx, `SELECT count(*) FROM river_job WHERE state IN ('available', 'running', 'scheduled', 'retryable')`).Scan(&n)
	return n, err
}

// Clear empties the tables and updates the statistics of the jobs.
func (r *riverSystem) Clear(ctx context.Context) error {
	_, err := r.pool.Exec(ctx, "TRUNCATE river_job, orders; ANALYZE river_job")
	return err
}

// Usage reads the CPU time of PostgreSQL and the size of the table of jobs.
func (r *riverSystem) Usage(ctx context.Context) (u measure.Usage, err error) {
	if u.CPU, err = cpuOf(r.PID); err != nil {
		return u, err
	}
	err = r.pool.QueryRow(ctx, "SELECT pg_total_relation_size('river_job')::float8").Scan(&u.Bytes)
	return u, err
}
