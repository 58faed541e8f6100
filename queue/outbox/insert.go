package outbox

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// An application wants a job to exist only if its own transaction commits, for example the mail for an order that
// it has just stored. So it does not call Redis, but inserts the job as a row of the outbox table, in that same
// transaction. The functions here validate the jobs and build that INSERT. A Relay later moves the rows to Redis.

// Limits of one INSERT statement. By default MariaDB accepts statements of up to 16 MiB.
const (
	maxInsertRows  = 1000
	maxInsertBytes = 4 << 20
)

// Execer is the method of a transaction that Enqueue needs. *sql.Tx implements it.
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Statement is an INSERT that the application runs in its transaction.
type Statement struct {
	// SQL is the text of the statement, with placeholders.
	SQL string

	// Args contains the values for the placeholders.
	Args []any

	// IDs lists the IDs that the jobs will have, in the order of the requests. A duplicate of a unique job
	// creates no job, so its ID stays unused.
	IDs []string
}

// Enqueue inserts a row for each request in the transaction tx, and returns the IDs that the jobs will have.
// The jobs join the trace of ctx. Their Delay, Expires and unique keys count from the time when a relay
// enqueues them, not from the insert.
//
// The error is queue.ErrBadInput if a request is invalid or sets WaitReplicas. No SQL has run in that case, so
// the transaction stays usable. After any other error, roll the transaction back.
func (t Table) Enqueue(ctx context.Context, tx Execer, requests ...queue.Request) (ids []string, err error) {
	v, rows, err := t.encodeAll(ctx, requests)
	if err != nil {
		return nil, err
	}
	for len(rows) > 0 {
		n := 0
		for size := 0; n < min(len(rows), maxInsertRows) && size < maxInsertBytes; n++ {
			size += rows[n].size
		}
		s := v.insert(rows[:n])
		if _, err := tx.ExecContext(ctx, s.SQL, s.Args...); err != nil {
			return nil, fmt.Errorf("insert into %s: %w", v.Name, err)
		}
		ids, rows = append(ids, s.IDs...), rows[n:]
	}
	return ids, nil
}

// Insert returns the statement that Enqueue would run, so that you can run it yourself. Use it for a
// transaction that has no ExecContext method, such as a transaction of pgx. Insert accepts up to 1,000
// requests. With no requests, the statement does nothing.
func (t Table) Insert(requests ...queue.Request) (Statement, error) {
	return t.InsertContext(context.Background(), requests...)
}

// InsertContext is like Insert, but the jobs join the trace of ctx, and the hooks of OnEnqueue receive ctx.
func (t Table) InsertContext(ctx context.Context, requests ...queue.Request) (Statement, error) {
	if len(requests) > maxInsertRows {
		return Statement{}, fmt.Errorf("%d jobs in one statement: must be at most %d%w", len(requests), maxInsertRows, jobdata.BadInput)
	}
	v, rows, err := t.encodeAll(ctx, requests)
	if err != nil {
		return Statement{}, err
	}
	return v.insert(rows), nil
}

// newRow is a row to insert.
type newRow struct {
	id     string
	values []any
	size   int
}

func (t table) insert(rows []newRow) Statement {
	if len(rows) == 0 {
		return Statement{SQL: "SELECT 1"}
	}
	q, tuples, ids := t.query(), make([]string, len(rows)), make([]string, len(rows))
	for i, row := range rows {
		first := q.add(row.values[0])
		if t.Dialect == Postgres { // some drivers bind each string as text
			first = "CAST(" + first + " AS uuid)"
		}
		tuples[i], ids[i] = first+", "+q.add(row.values[1:]...), row.id
	}
	text := "INSERT INTO " + t.quoted + " (uuid, kind, queue, payload, options) VALUES (" + strings.Join(tuples, "), (") + ")"
	return Statement{text, q.args, ids}
}

func (t Table) encodeAll(ctx context.Context, requests []queue.Request) (table, []newRow, error) {
	v, err := t.resolve()
	if err != nil {
		return v, nil, err
	}
	rows, traceparent := make([]newRow, len(requests)), tracing.Traceparent(ctx)
	for i, r := range requests {
		for _, hook := range t.allHooks() {
			r.Meta = store.WithHookMeta(r.Meta, hook(ctx, r))
		}
		if rows[i], err = v.encode(r, traceparent); err != nil {
			if len(requests) > 1 {
				err = fmt.Errorf("job %d: %w", i+1, err)
			}
			return v, nil, err
		}
	}
	return v, rows, nil
}

func (t table) encode(r queue.Request, traceparent string) (newRow, error) {
	switch err := r.Check(t.MaxPayload); {
	case err != nil:
		return newRow{}, err
	case r.WaitReplicas != 0:
		return newRow{}, fmt.Errorf("wait replicas %d: %w%w", r.WaitReplicas, errWaitReplicas, jobdata.BadInput)
	case !utf8.ValidString(r.Unique):
		return newRow{}, fmt.Errorf("unique key %q: must be UTF-8 in an outbox%w", jobdata.Shorten(r.Unique, 120), jobdata.BadInput)
	}
	id, err := uuid.NewV7()
	if err != nil {
		return newRow{}, err
	}
	var payload, optionsJSON any // NULL
	var binary []byte
	if !utf8.Valid(r.Payload) || bytes.IndexByte(r.Payload, 0) >= 0 { // a text column cannot hold it
		binary = r.Payload
	} else if len(r.Payload) > 0 {
		payload = string(r.Payload)
	}
	putTypeMark(&r)
	text, err := writeOptions(&r.JobOptions, binary, traceparent)
	if text != "" {
		optionsJSON = text
	}
	values := []any{id.String(), r.Kind, cmp.Or(r.Queue, queue.DefaultQueue), payload, optionsJSON}
	return newRow{cmp.Or(r.ID, id.String()), values, len(r.Payload) + len(text)}, err
}
