package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Limits of one read.
const (
	maxReadRows  = 500
	maxReadBytes = 4 << 20
	maxColumn    = 32 << 20 // a longer value is read only in part, so that one row cannot exhaust the memory
)

// rowKey names a row.
type rowKey struct {
	seq  int64
	uuid any // as the driver has returned it
}

// row is a row that was read. If outcome.Bad is set, request means nothing.
type row struct {
	key     rowKey
	request queue.Request
	outcome store.Row
}

// cut is the SQL for the beginning of a column.
func cut(column string, most int) string {
	return fmt.Sprintf("CASE WHEN length(%s) > %d THEN substr(%[1]s, 1, %[2]d) ELSE %[1]s END", column, most)
}

var readColumns = strings.Join([]string{"seq", "uuid", cut("kind", 200), cut("queue", 200), cut("payload", maxColumn), cut("options", maxColumn)}, ", ")

// isPending means "error IS NULL". Until PostgreSQL has statistics of a backlog, it expects few rows
// for that form, and each read would scan and sort the whole table.
const isPending = "CASE WHEN error IS NULL THEN 1 ELSE 0 END <> 0"

// read returns the first rows that have no error and belong to none of the skipped queues. It says
// whether it has stopped at a limit.
func (t table) read(ctx context.Context, db *sql.DB, limit int, skipped []any) (rows []row, full bool, err error) {
	q, where := t.query(), isPending
	if len(skipped) > 0 {
		where += " AND queue NOT IN (" + q.add(skipped...) + ")"
	}
	result, err := db.QueryContext(ctx, fmt.Sprintf("SELECT %s FROM %s WHERE %s ORDER BY seq LIMIT %d", readColumns, t.quoted, where, limit), q.args...)
	if err != nil {
		return nil, false, err
	}
	defer result.Close()
	size := 0
	for size < maxReadBytes && result.Next() {
		var r row
		var kind, queueName sql.NullString
		var options []byte
		if err := result.Scan(&r.key.seq, &r.key.uuid, &kind, &queueName, &r.request.Payload, &options); err != nil {
			return nil, false, err
		}
		size += len(r.request.Payload) + len(options)
		r.request.Kind, r.request.Queue = kind.String, queueName.String
		r.outcome.Bad = r.parse(options)
		rows = append(rows, r)
	}
	return rows, len(rows) == limit || size >= maxReadBytes, result.Err()
}

// parse completes the request of a row, and returns why the row is bad.
func (r *row) parse(options []byte) (err error) {
	if b, ok := r.key.uuid.([]byte); ok && b == nil { // an empty blob of SQLite; nil would be sent as NULL, and match no row
		r.key.uuid = []byte{}
	}
	if r.key.uuid != nil {
		r.outcome.UUID = fmt.Sprintf("%s", r.key.uuid)
	}
	if err := queue.CheckID(r.outcome.UUID); err != nil {
		return fmt.Errorf("uuid %q: %w", store.Shorten(r.outcome.UUID, 120), input.Rule(err))
	}
	if err := queue.CheckName("kind", r.request.Kind); err != nil {
		return err
	}
	if err := queue.CheckName("queue", r.request.Queue); err != nil {
		return err
	}
	if len(r.request.Payload) >= maxColumn || len(options) >= maxColumn {
		return fmt.Errorf("payload and options must each be under %d MiB", maxColumn>>20)
	}
	if r.outcome.Traceparent, err = readOptions(options, &r.request); err != nil {
		return fmt.Errorf("options: %w", err)
	}
	_ = input.PrepareWebhook(&r.request) // an invalid webhook becomes a dead job, as after any enqueue
	return nil
}

// where returns the condition for some rows.
func (t table) where(q *query, keys []rowKey) string {
	seqs, uuids := make([]string, len(keys)), make([]any, len(keys))
	for i, key := range keys {
		seqs[i], uuids[i] = strconv.FormatInt(key.seq, 10), key.uuid
	}
	if t.Dialect != Postgres {
		return " WHERE seq IN (" + strings.Join(seqs, ",") + ") AND uuid IN (" + q.add(uuids...) + ")"
	}
	texts := make([]string, len(keys)) // with arrays all statements have the same text
	for i, uuid := range uuids {
		texts[i] = fmt.Sprintf(`"%s"`, uuid)
	}
	return " WHERE seq = ANY(" + q.add("{"+strings.Join(seqs, ",")+"}") + ") AND uuid = ANY(" + q.add("{"+strings.Join(texts, ",")+"}") + ")"
}

// remove deletes rows, and returns how many of them were still there.
func (t table) remove(ctx context.Context, db *sql.DB, keys []rowKey) (int64, error) {
	q := t.query()
	text := fmt.Sprintf(t.delete, t.quoted) + t.where(q, keys)
	result, err := db.ExecContext(ctx, text, q.args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// mark gives rows their error.
func (t table) mark(ctx context.Context, db *sql.DB, keys []rowKey, why string) error {
	q, target := t.query(), t.quoted
	if t.Dialect == MySQL {
		target += " FORCE INDEX (PRIMARY)"
	}
	text := "UPDATE " + target + " SET error = " + q.add(strings.ToValidUTF8(strings.ReplaceAll(why, "\x00", "?"), "?"))
	text += t.where(q, keys)
	_, err := db.ExecContext(ctx, text, q.args...)
	return err
}
