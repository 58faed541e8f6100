// Package rows lets a chaos run enqueue jobs through an outbox: a database table into which an application inserts
// rows, and whose rows the nodes turn into jobs. The package creates such a table in SQLite, and inserts a row
// every 250 ms. It records each row in the run's history like an ordinary enqueue, so that the judge notices if a
// fault makes the nodes lose a row or enqueue it twice.
package rows

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/load"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

const rowEvery = 250 * time.Millisecond

var table = outbox.Table{Dialect: outbox.SQLite}

// Outbox is a SQLite database with an outbox table.
type Outbox struct {
	*sql.DB
	URL string // the value for the nodes' flag --outbox
}

// Open creates the table in a file. The program must have registered the SQL driver "sqlite".
func Open(ctx context.Context, file string) (*Outbox, error) {
	db, err := sql.Open("sqlite", file+"?_pragma=busy_timeout(60000)&_pragma=journal_mode(wal)")
	if err != nil {
		return nil, err
	}
	schema, err := table.Schema()
	if err == nil {
		_, err = db.ExecContext(ctx, schema)
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &Outbox{db, "sqlite://" + file}, nil
}

// Produce inserts rows for the duration of a run, and then waits until the nodes have relayed all of them. It
// records each row as an enqueue in the history. That enqueue counts as successful once the table has been seen
// empty.
func (o *Outbox) Produce(ctx context.Context, dir string, s history.Settings) error {
	calls, err := history.Append(filepath.Join(dir, history.ClientFile))
	if err != nil {
		return err
	}
	defer calls.Close()
	var open []history.Op
	for n, end := 1, time.Now().Add(s.Duration); time.Now().Before(end) || len(open) > 0; n++ {
		if time.Now().Before(end) {
			op, err := o.insert(ctx, calls, n, s.Queues[n%len(s.Queues)])
			if err != nil {
				return err
			}
			open = append(open, op)
		}
		var left int
		if err := errors.Join(history.Sleep(ctx, rowEvery), o.QueryRowContext(ctx, "SELECT count(*) FROM kelpie_outbox").Scan(&left)); err != nil {
			return err
		}
		if left > 0 && time.Since(end) > s.Settle {
			return fmt.Errorf("%d rows are still in the outbox, %v after the last one", left, s.Settle)
		}
		for ; left == 0 && len(open) > 0; open = open[1:] {
			if err := calls.Write(load.Ended(open[0], open[0].ID, nil)); err != nil {
				return err
			}
		}
	}
	return nil
}

// insert adds a row for a job with one attempt.
func (o *Outbox) insert(ctx context.Context, calls *history.Writer, n int, name string) (history.Op, error) {
	payload := load.Task{Op: fmt.Sprint("outbox/", n), Run: 20 * time.Millisecond}.Seal()
	op := history.Op{
		T: history.Now(), Phase: history.Invoke, Client: "outbox", N: n, Verb: load.Enqueue, By: load.ByLibrary,
		Queue: name, Max: 1, Priority: queue.DefaultPriority, Sum: history.Sum(payload),
	}
	if err := calls.Write(op); err != nil {
		return op, err
	}
	ids, err := table.Enqueue(ctx, o.DB, queue.Request{Kind: load.Kind.Name(), Payload: payload, JobOptions: queue.JobOptions{Queue: name, MaxAttempts: 1}})
	if err == nil {
		op.ID = ids[0]
	}
	return op, err
}
