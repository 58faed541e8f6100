package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	_ "modernc.org/sqlite"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// box is the table in which jobs wait until a relay moves them to Redis.
var box = outbox.Table{Dialect: outbox.SQLite}

const tables = `
CREATE TABLE IF NOT EXISTS orders (id integer PRIMARY KEY, address text NOT NULL);
CREATE TABLE IF NOT EXISTS invoices (number integer PRIMARY KEY, order_id integer NOT NULL UNIQUE);
`

// Orders is the database of the shop.
type Orders struct {
	db    *sql.DB
	relay *outbox.Relay
}

// openOrders opens a SQLite file and creates its tables. A larger application has migrations for that.
func openOrders(ctx context.Context, file string, client *queue.Client) (*Orders, error) {
	schema, err := box.Schema()
	if err != nil {
		return nil, err
	}
	// The relay writes too. Without _txlock, a transaction that reads before it writes can fail at once.
	db, err := sql.Open("sqlite", file+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
	if err != nil {
		return nil, err
	}
	o := &Orders{db: db}
	_, err = db.ExecContext(ctx, tables+schema)
	if err == nil {
		o.relay, err = outbox.NewRelay(db, box, client, outbox.RelayOptions{})
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return o, nil
}

// Place stores an order and the job for its invoice: both or neither. It needs no Redis.
func (o *Orders) Place(ctx context.Context, in Invoice) error {
	job, err := SendInvoice.Request(in, queue.JobOptions{ID: fmt.Sprint("invoice-", in.Order)})
	if err != nil {
		return err
	}
	tx, err := o.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	added, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES (?, ?) ON CONFLICT DO NOTHING", in.Order, in.To)
	if err != nil {
		return err
	}
	if n, err := added.RowsAffected(); err != nil || n == 0 {
		return err // a repeated order gets no second invoice
	}
	if _, err := box.Enqueue(ctx, tx, job); err != nil {
		return err
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	o.relay.Wake() // saves the wait for the next poll
	return nil
}

// Invoice issues the invoice of an order. It is safe to repeat, since the table takes an order only once.
func (o *Orders) Invoice(ctx context.Context, in Invoice) error {
	time.Sleep(300 * time.Millisecond) // render the invoice here
	added, err := o.db.ExecContext(ctx, "INSERT INTO invoices (order_id) VALUES (?) ON CONFLICT DO NOTHING", in.Order)
	if err != nil {
		return err
	}
	if n, err := added.RowsAffected(); err != nil || n == 0 {
		return err
	}
	fmt.Printf("invoice for order %d to %s\n", in.Order, in.To)
	return nil
}

// Close closes the database.
func (o *Orders) Close() error { return o.db.Close() }
