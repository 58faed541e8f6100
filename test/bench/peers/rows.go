package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store/redisurl"
)

const (
	rowsName    = "rows"
	rowsSingle  = "kelpie, single" // the label of Kelpie with one job a call
	rowsSize    = 1000             // the most jobs in a call, for both systems
	rowsWorkers = 2000
	rowsStall   = time.Minute // without a new row, a run fails

	// The number of an event is not unique here, so a job that is handled twice leaves two rows.
	eventsTable = "CREATE TABLE events (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, number bigint NOT NULL, note text NOT NULL);"
)

// event is the payload of a job, about 200 bytes of JSON, and one row.
type event struct {
	Number int64  `json:"number"`
	Note   string `json:"note"`
}

// rowsRun is one run of the measure rows with one system.
type rowsRun struct {
	pool  *pgxpool.Pool
	redis *redis.Client
	fail  context.CancelCauseFunc

	start         sync.Once
	began         time.Time
	rows, inserts atomic.Int64 // committed
}

// runRows adds the figures of one run to a result. It empties the Redis of the bench afterwards.
func runRows(ctx context.Context, redisURL, postgresURL, label string, jobs int, res *result) (err error) {
	o, err := redisurl.ParseURL(redisURL)
	if err != nil {
		return err
	}
	r := &rowsRun{redis: redis.NewClient(&redis.Options{Addr: o.Addr})}
	defer func() { err = errors.Join(err, r.redis.FlushAll(context.WithoutCancel(ctx)).Err(), r.redis.Close()) }()
	if r.pool, err = openPool(ctx, postgresURL); err != nil {
		return err
	}
	defer r.pool.Close()
	if err := r.prepare(ctx); err != nil {
		return err
	}
	system, closeSystem, err := openRows(ctx, label, redisURL)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeSystem()) }()
	events, note := make([]event, jobs), strings.Repeat("x", 174)
	for i := range events {
		events[i] = event{int64(i), note}
	}
	if err := system.fill(ctx, events); err != nil {
		return err
	}
	took, err := r.drain(ctx, system, int64(jobs))
	if err != nil {
		return err
	}
	if err := r.verify(ctx, jobs); err != nil {
		return err
	}
	res.put(label, "rows/s", true, float64(jobs)/took.Seconds())
	res.put(label, "rows/INSERT", true, float64(jobs)/float64(r.inserts.Load()))
	return nil
}

// prepare empties the table, and opens all connections of the pool.
func (r *rowsRun) prepare(ctx context.Context) error {
	var isSynced bool
	err := r.pool.QueryRow(ctx, "SELECT current_setting('fsync') = 'on' AND current_setting('synchronous_commit') = 'on'").Scan(&isSynced)
	if err != nil {
		return err
	}
	if !isSynced {
		return errors.New("PostgreSQL does not sync its commits")
	}
	if _, err := r.pool.Exec(ctx, "TRUNCATE events; CHECKPOINT"); err != nil {
		return err
	}
	for range r.pool.Config().MaxConns {
		conn, err := r.pool.Acquire(ctx)
		if err != nil {
			return err
		}
		defer conn.Release() // not before all are open
	}
	return nil
}

// drain runs the workers until all rows are committed and all jobs completed, and returns how long that took.
func (r *rowsRun) drain(ctx context.Context, system rowsSystem, jobs int64) (time.Duration, error) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, r.fail = context.WithCancelCause(ctx)
	defer r.fail(nil)
	running.Go(func() { r.fail(system.work(ctx, r)) })
	seen, seenAt := int64(0), time.Now()
	for ; ctx.Err() == nil; pause(ctx, 2*time.Millisecond) {
		if rows := r.rows.Load(); rows > seen {
			seen, seenAt = rows, time.Now()
		}
		if time.Since(seenAt) > rowsStall {
			return 0, fmt.Errorf("no progress for %v, with %d of %d rows", rowsStall, seen, jobs)
		}
		if seen < jobs {
			continue
		}
		if left, err := system.Unfinished(ctx); err != nil || left == 0 {
			return time.Since(r.began), err
		}
	}
	return 0, context.Cause(ctx)
}

// begin starts the clock, unless it runs.
func (r *rowsRun) begin() { r.start.Do(func() { r.began = time.Now() }) }

// insert is the handler of all systems: one statement, which is one commit.
func (r *rowsRun) insert(ctx context.Context, events ...event) (err error) {
	if len(events) == 1 {
		_, err = r.pool.Exec(ctx, "INSERT INTO events (number, note) VALUES ($1, $2)", events[0].Number, events[0].Note)
	} else {
		numbers, notes := make([]int64, len(events)), make([]string, len(events))
		for i, e := range events {
			numbers[i], notes[i] = e.Number, e.Note
		}
		_, err = r.pool.Exec(ctx, "INSERT INTO events (number, note) SELECT * FROM unnest($1::bigint[], $2::text[])", numbers, notes)
	}
	if err != nil {
		r.fail(err)
		return err
	}
	r.inserts.Add(1)
	r.rows.Add(int64(len(events)))
	return nil
}

// verify fails unless the table has exactly one row for each job.
func (r *rowsRun) verify(ctx context.Context, jobs int) error {
	var rows, arrived int
	err := r.pool.QueryRow(ctx, "SELECT count(*), count(DISTINCT number) FILTER (WHERE number >= 0 AND number < $1) FROM events", jobs).Scan(&rows, &arrived)
	if err == nil && (arrived != jobs || rows != jobs) {
		err = fmt.Errorf("of %d rows, %d are missing and %d are too many", jobs, jobs-arrived, rows-arrived)
	}
	return err
}
