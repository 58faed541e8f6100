package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A relay does three things to the rows of an outbox table: it reads them, it deletes those that have become jobs,
// and it writes an error into those that are invalid. The SQL for that is built here, for PostgreSQL, MySQL and
// SQLite. Any application can insert rows with plain SQL, so the relay limits the size of what it reads, and
// validates each row before it becomes a job.

// Limits of one read.
const (
	maxReadRows  = 500
	maxReadBytes = 4 << 20
	maxColumn    = 32 << 20 // a longer value is read only in part, so that one row cannot exhaust the memory
)

// rowKey identifies a row. The seq alone is not enough, because it can be used again in SQLite or after a failover.
type rowKey struct {
	seq  int64
	uuid any // as the driver has returned it
}

// text returns the uuid.
func (k rowKey) text() string {
	if k.uuid == nil {
		return ""
	}
	return fmt.Sprintf("%s", k.uuid)
}

// row is a row that was read from the table. If outcome.Bad is set, only the queue, group and order of its request
// are reliable.
type row struct {
	key     rowKey
	request queue.Request
	outcome store.OutboxRow
	options []byte
	marked  sql.NullString // the beginning of the column error; NULL unless the row was marked as bad
	ageMS   sql.NullFloat64
}

// cut returns the SQL expression for the first most characters of a column.
func cut(column string, most int) string {
	return fmt.Sprintf("CASE WHEN length(%s) > %d THEN substr(%[1]s, 1, %[2]d) ELSE %[1]s END", column, most)
}

// selected returns the column list of the SELECT that reads rows. payload and age are SQL expressions.
func (t table) selected(payload, age string) string {
	return strings.Join([]string{"seq", "uuid", cut("kind", 200), cut("queue", 200), payload, cut("options", maxColumn), "substr(error, 1, 150)", age}, ", ")
}

// These are the two expressions that selected can use for the payload. groupPayload serves scans that only need
// each row's group. It reads the payload only for a webhook with the group "host:", whose real group depends on the
// URL in the payload.
var (
	wholePayload = cut("payload", maxColumn)
	groupPayload = "CASE WHEN kind = 'webhook' AND options LIKE '%" + jobdata.HostGroup + "%' THEN " + wholePayload + " END"
)

// isPending means "error IS NULL". The plain form is avoided because PostgreSQL expects it to match few rows until
// it has statistics of a backlog, and would then scan and sort the whole table for each read. isOpen matches the
// pending rows and also the bad rows that block a group.
const (
	isPending = "CASE WHEN error IS NULL THEN 1 ELSE 0 END <> 0"
	isOpen    = "CASE WHEN error IS NULL OR error LIKE '" + blocksGroup + "%' THEN 1 ELSE 0 END <> 0"
)

// selection says which open rows a statement reads.
type selection struct {
	payload string   // wholePayload or groupPayload
	age     string   // the SQL for the age of a row, or "" if the age is not needed
	skipped []any    // queues that are left out
	keys    []rowKey // if not nil, only these rows
	limit   int64
}

// read calls visit for each selected row in the order of seq, until visit returns false. It returns the number of
// calls.
func (t table) read(ctx context.Context, db *session, s selection, visit func(*row) bool) (n int64, err error) {
	q, where := t.query(), isOpen
	if len(s.skipped) > 0 {
		where += " AND queue NOT IN (" + q.add(s.skipped...) + ")"
	}
	if s.keys != nil {
		where += " AND " + t.where(q, s.keys)
	}
	text := fmt.Sprintf("SELECT %s FROM %s WHERE %s ORDER BY seq LIMIT %d", t.selected(s.payload, cmp.Or(s.age, "0")), t.quoted, where, s.limit)
	err = db.each(ctx, text, q.args, func(result *sql.Rows) error {
		var r row
		var kind, queueName sql.NullString
		if err := result.Scan(&r.key.seq, &r.key.uuid, &kind, &queueName, &r.request.Payload, &r.options, &r.marked, &r.ageMS); err != nil {
			return err
		}
		// SQLite's empty blob; nil would later be sent as NULL, and match no row
		if b, ok := r.key.uuid.([]byte); ok && b == nil {
			r.key.uuid = []byte{}
		}
		r.outcome.UUID, r.request.Kind, r.request.Queue = r.key.text(), kind.String, queueName.String
		if n++; !visit(&r) {
			return errEnough
		}
		return nil
	})
	return n, err
}

// parse validates the row and fills in its request from the column options. It returns why the row cannot become a
// job, or nil.
func (r *row) parse() (err error) {
	if err := jobdata.CheckID(r.outcome.UUID); err != nil {
		return fmt.Errorf("uuid %q: %w", jobdata.Shorten(r.outcome.UUID, 120), input.Rule(err))
	}
	if err := jobdata.CheckName("kind", r.request.Kind); err != nil {
		return err
	}
	if err := jobdata.CheckName("queue", r.request.Queue); err != nil {
		return err
	}
	if len(r.request.Payload) >= maxColumn || len(r.options) >= maxColumn {
		return fmt.Errorf("payload and options must each be under %d MiB", maxColumn>>20)
	}
	if r.outcome.Traceparent, err = readOptions(r.options, &r.request); err != nil {
		return fmt.Errorf("options: %w", err)
	}
	takeTypeMark(&r.request)
	_ = input.PrepareWebhook(&r.request) // an invalid webhook becomes a dead job, as after any enqueue
	return nil
}

// where returns the SQL condition that matches the rows with these keys, and adds its arguments to q.
func (t table) where(q *query, keys []rowKey) string {
	seqs, uuids := make([]string, len(keys)), make([]any, len(keys))
	for i, key := range keys {
		seqs[i], uuids[i] = strconv.FormatInt(key.seq, 10), key.uuid
	}
	if t.Dialect != Postgres {
		return "seq IN (" + strings.Join(seqs, ",") + ") AND uuid IN (" + q.add(uuids...) + ")"
	}
	texts := make([]string, len(keys)) // with arrays all statements have the same text
	for i, uuid := range uuids {
		texts[i] = fmt.Sprintf(`"%s"`, uuid)
	}
	return "seq = ANY(" + q.add("{"+strings.Join(seqs, ",")+"}") + ") AND uuid = ANY(" + q.add("{"+strings.Join(texts, ",")+"}") + ")"
}

// remove deletes rows, and returns how many of them were still there.
func (t table) remove(ctx context.Context, db *session, all []rowKey) (deleted int64, err error) {
	for keys := range slices.Chunk(all, maxReadRows) {
		q := t.query()
		text := fmt.Sprintf(t.delete, t.quoted) + " WHERE " + t.where(q, keys)
		n, err := db.exec(ctx, text, q.args)
		if err != nil {
			return deleted, fmt.Errorf("delete from table %s: %w", t.Name, err)
		}
		deleted += n
	}
	return deleted, nil
}

// badRow is a row with the text for its column error.
type badRow struct {
	key rowKey
	why string
}

// mark writes the reason into the column error of each bad row, with one UPDATE.
func (t table) mark(ctx context.Context, db *session, rows []badRow) error {
	q, target := t.query(), t.quoted
	if t.Dialect == MySQL {
		target += " FORCE INDEX (PRIMARY)"
	}
	keys, cases := make([]rowKey, len(rows)), make([]string, len(rows))
	for i, row := range rows {
		keys[i], cases[i] = row.key, fmt.Sprintf("WHEN %d THEN %s", row.key.seq, q.add(db.storable(row.why)))
	}
	text := "UPDATE " + target + " SET error = CASE seq " + strings.Join(cases, " ") + " END WHERE " + t.where(q, keys)
	_, err := db.exec(ctx, text, q.args)
	return err
}
