// Package outboxtest tests the outbox on real databases and a real Redis.
//
// By default only the suite runs, on SQLite. "make test-outbox" sets KELPIE_TEST_OUTBOX=1. That adds
// PostgreSQL, MariaDB and PgBouncer, the planted bugs, the crash run and the measurements.
// KELPIE_TEST_MYSQLD=PATH adds MySQL.
package outboxtest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/fault/proxy"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

var everything = os.Getenv("KELPIE_TEST_OUTBOX") != ""

func TestMain(m *testing.M) {
	if everything && mysqld == "" {
		fmt.Println("MySQL is skipped: set KELPIE_TEST_MYSQLD to the path of its mysqld")
	}
	redistest.SideBySide(4)
	redistest.Main(m)
}

func needEverything(t *testing.T) {
	if !everything {
		t.Skip("make test-outbox runs it")
	}
}

var check = testkit.NoError

func must[T any](v T, err error) T { return testkit.Must(v, err) }

var silent = slog.New(slog.DiscardHandler)

// fixture is an empty table, an empty namespace and a relay between them that does not run.
type fixture struct {
	*testing.T
	ctx    context.Context
	server *server
	url    string
	db     *sql.DB
	table  outbox.Table
	client *queue.Client
	relay  *outbox.Relay
}

var tables atomic.Int64

func newFixture(t *testing.T, s *server) *fixture {
	f := &fixture{T: t, ctx: t.Context(), server: s, url: s.address(t)}
	d := f.open(f.url)
	d.DB.SetMaxOpenConns(16)
	f.db, f.table = d.DB, outbox.Table{Dialect: d.Dialect, Name: fmt.Sprint("outbox_", tables.Add(1))}
	f.exec(must(f.table.Schema()))
	f.use(f.connect(redistest.Shared(t).URL(), queue.Options{Prefix: redistest.Prefix(t)}))
	return f
}

func (f *fixture) open(url string) *databases.Database {
	d := must(databases.Open(url))
	f.Cleanup(func() { _ = d.DB.Close() })
	return d
}

func (f *fixture) connect(url string, o queue.Options) *queue.Client {
	rdb := must(queue.Open(url))
	c := must(queue.New(rdb, o))
	f.Cleanup(func() { _ = errors.Join(c.Close(), rdb.Close()) })
	return c
}

// use changes the namespace.
func (f *fixture) use(c *queue.Client) { f.client, f.relay = c, f.newRelay(f.db, c) }

func (f *fixture) newRelay(db *sql.DB, c *queue.Client) *outbox.Relay {
	return must(outbox.NewRelay(db, f.table, c, outbox.RelayOptions{Logger: silent}))
}

// background calls run with a context that ends with the test, and then waits for it.
func (f *fixture) background(run func(context.Context) error) {
	ended := make(chan error)
	go func() { ended <- run(f.ctx) }()
	f.Cleanup(func() {
		if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
			f.Error(err)
		}
	})
}

// proxy returns another way to a Redis.
func (f *fixture) proxy(addr string) *proxy.Proxy {
	p := must(proxy.Listen("127.0.0.1:0", func() string { return addr }, proxy.NewNames(store.Scripts())))
	f.background(p.Run)
	return p
}

func (f *fixture) ok(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) equal(what string, got, want any) {
	f.Helper()
	if !reflect.DeepEqual(got, want) {
		f.Fatalf("%s:\n got %.500s\nwant %.500s", what, fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want))
	}
}

// fails checks that err has this text.
func (f *fixture) fails(err error, text string) {
	f.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		f.Fatalf("got the error %v, want one with %q", err, text)
	}
}

// sql puts the table in place of {table}, and the placeholders of the database in place of ?.
func (f *fixture) sql(text string) string {
	for i := 1; f.table.Dialect == outbox.Postgres && strings.Contains(text, "?"); i++ {
		text = strings.Replace(text, "?", fmt.Sprint("$", i), 1)
	}
	return strings.ReplaceAll(text, "{table}", f.table.Name)
}

func (f *fixture) exec(text string, args ...any) {
	f.Helper()
	_, err := f.db.ExecContext(f.ctx, f.sql(text), args...)
	f.ok(err)
}

func (f *fixture) count(query string, args ...any) (n int) {
	f.Helper()
	f.ok(f.db.QueryRowContext(f.ctx, f.sql(query), args...).Scan(&n))
	return n
}

func (f *fixture) begin() *sql.Tx { return must(f.db.BeginTx(f.ctx, nil)) } // the end of the test rolls it back

// commit inserts jobs in one transaction.
func (f *fixture) commit(requests ...queue.Request) []string {
	f.Helper()
	tx := f.begin()
	ids, err := f.table.Enqueue(f.ctx, tx, requests...)
	f.ok(err)
	f.ok(tx.Commit())
	return ids
}

// job returns a request with the last of the options, if there are any.
func job(payload string, options ...queue.JobOptions) queue.Request {
	r := queue.Request{Kind: "mail.send", Payload: []byte(payload)}
	for _, o := range options {
		r.JobOptions = o
	}
	return r
}

// try is Flush with a time limit.
func (f *fixture) try() error {
	ctx, cancel := context.WithTimeout(f.ctx, time.Minute)
	defer cancel()
	return f.relay.Flush(ctx)
}

func (f *fixture) flush() {
	f.Helper()
	f.ok(f.try())
}

func (f *fixture) status() outbox.Status {
	f.Helper()
	s, err := f.table.Status(f.ctx, f.db)
	f.ok(err)
	return s
}

// want checks the number of pending rows, and of the jobs that were ever stored.
func (f *fixture) want(pending, stored int) {
	f.Helper()
	f.equal("pending rows and stored jobs", []int{int(f.status().Pending), f.stored()}, []int{pending, stored})
}

// stored counts the jobs of all queues, also those that have ended. The script that stores a job counts it.
func (f *fixture) stored() (n int) {
	f.Helper()
	queues, err := f.client.Queues(f.ctx)
	f.ok(err)
	for _, q := range queues {
		n += int(q.Totals.Enqueued)
	}
	return n
}

// waiting returns the ids of the waiting jobs in their order.
func (f *fixture) waiting(name string) (ids []string) {
	f.Helper()
	for r, err := range f.client.Jobs(f.ctx, name, queue.Waiting) {
		f.ok(err)
		ids = append(ids, r.ID)
	}
	return ids
}

func (f *fixture) record(id string) queue.Record {
	f.Helper()
	r, err := f.client.Find(f.ctx, id)
	f.ok(err)
	r, err = f.client.Job(f.ctx, r.Queue, id)
	f.ok(err)
	return r
}

func (f *fixture) redis() store.Conn { return store.Of(f.client).Redis }

// key returns a key of the default queue.
func (f *fixture) key(what string) string { return store.Of(f.client).Key(queue.DefaultQueue, what) }

// steps is a driver that passes the statements of a relay on to a real database, and lets a test
// act between them.
type steps struct {
	driver.Conn  // nil: a relay uses no transaction and no prepared statement
	db           *sql.DB
	beforeQuery  func()
	afterRead    func(query string)
	beforeDelete func() error // an error fails the statement
}

// intercept replaces the relay with one that calls s.
func (f *fixture) intercept(s steps) {
	s.db = f.db
	db := sql.OpenDB(s)
	f.Cleanup(func() { _ = db.Close() })
	f.relay = f.newRelay(db, f.client)
}

func (s steps) Connect(context.Context) (driver.Conn, error) { return s, nil }
func (s steps) Driver() driver.Driver                        { return s.db.Driver() }
func (steps) Close() error                                   { return nil }

func values(args []driver.NamedValue) (all []any) {
	for _, a := range args {
		all = append(all, a.Value)
	}
	return all
}

func (s steps) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if s.beforeDelete != nil && strings.HasPrefix(query, "DELETE") && strings.Contains(query, "seq") {
		if err := s.beforeDelete(); err != nil {
			return nil, err
		}
	}
	return s.db.ExecContext(ctx, query, values(args)...)
}

func (s steps) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if s.beforeQuery != nil {
		s.beforeQuery()
	}
	rows, err := s.db.QueryContext(ctx, query, values(args)...)
	if s.afterRead == nil || !strings.HasPrefix(query, "SELECT seq, uuid") || !strings.Contains(query, "LIMIT") {
		return stepRows{rows, func() {}}, err
	}
	return stepRows{rows, func() { s.afterRead(query) }}, err
}

type stepRows struct {
	rows   *sql.Rows
	closed func()
}

func (r stepRows) Columns() []string { return must(r.rows.Columns()) }

func (r stepRows) Next(row []driver.Value) error {
	if !r.rows.Next() {
		if err := r.rows.Err(); err != nil {
			return err
		}
		return io.EOF
	}
	targets := make([]any, len(row))
	for i := range row {
		targets[i] = (*any)(&row[i])
	}
	return r.rows.Scan(targets...)
}

func (r stepRows) Close() error {
	defer r.closed()
	return r.rows.Close()
}
