package main

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

// These tests need no Redis.

func TestARepeatedOrderHasOneInvoice(t *testing.T) {
	s := queuetest.New(t)
	orders, err := openOrders(t.Context(), filepath.Join(t.TempDir(), "shop.db"), s.Client())
	if err != nil {
		t.Fatal(err)
	}
	defer orders.Close()
	for range 2 {
		w := httptest.NewRecorder()
		placeOrder(orders)(w, httptest.NewRequest(http.MethodPost, "/orders", strings.NewReader(`{"order":17,"to":"ada@example.org"}`)))
		if w.Code != http.StatusAccepted {
			t.Fatalf("status %d: %s", w.Code, w.Body)
		}
	}
	if err := orders.relay.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	queuetest.RequireEnqueued(t, s, SendInvoice, queuetest.Input(Invoice{17, "ada@example.org"}), queuetest.Times(1))
}

// enqueue adds a job without a transaction.
func enqueue(t *testing.T, client *queue.Client, in Invoice) {
	t.Helper()
	_, err := SendInvoice.Enqueue(t.Context(), client, in, queue.JobOptions{ID: fmt.Sprint("invoice-", in.Order)})
	if err != nil {
		t.Fatal(err)
	}
}

func TestAJobThatRunsTwiceIssuesOneInvoice(t *testing.T) {
	s := queuetest.New(t, queuetest.Twice)
	orders, err := openOrders(t.Context(), filepath.Join(t.TempDir(), "shop.db"), s.Client())
	if err != nil {
		t.Fatal(err)
	}
	defer orders.Close()
	enqueue(t, s.Client(), Invoice{17, "ada@example.org"})
	o := queuetest.Work(t, s, SendInvoice, Biller{Send: orders.Invoice}.Handle)
	var n int
	err = orders.db.QueryRow("SELECT count(*) FROM invoices").Scan(&n)
	if err != nil || n != 1 || o.State != queue.Completed {
		t.Errorf("%d invoices, %v, after %v", n, err, o)
	}
}

func TestAFullMailboxDelaysTheInvoice(t *testing.T) {
	s := queuetest.New(t, queuetest.Options{Middleware: []queue.Middleware{logAttempt}})
	enqueue(t, s.Client(), Invoice{17, "ada@example.org"})

	full := Biller{Send: func(context.Context, Invoice) error { return ErrMailboxFull }}
	queuetest.Work(t, s, SendInvoice, full.Handle)
	queuetest.RequireEnqueued(t, s, SendInvoice, queuetest.DueIn(time.Hour))

	s.Advance(time.Hour)
	working := Biller{Send: func(context.Context, Invoice) error { return nil }}
	if o := queuetest.Work(t, s, SendInvoice, working.Handle); o.State != queue.Completed {
		t.Errorf("second attempt: %v", o)
	}
}

func TestAnInvoiceWithoutAnAddressIsDead(t *testing.T) {
	s := queuetest.New(t)
	enqueue(t, s.Client(), Invoice{17, "ada"})
	queuetest.Work(t, s, SendInvoice, Biller{}.Handle)
	reasons, err := whyDead(t.Context(), s.Client())
	if err != nil || len(reasons) != 1 || !strings.Contains(reasons[0], `"ada" is no address`) {
		t.Errorf("reasons %q, %v: want the one of the handler", reasons, err)
	}
}

func whyDead(ctx context.Context, client *queue.Client) (reasons []string, err error) {
	for job, err := range client.Jobs(ctx, "mail", queue.Dead) {
		if err != nil {
			return nil, err
		}
		reasons = append(reasons, job.Errors[0].Error) // the newest error is first
	}
	return reasons, nil
}

// A commit of the relay between the read and the write of a transaction would fail that write.
func TestATransactionKeepsOtherWritersOutFromItsBeginning(t *testing.T) {
	file := filepath.Join(t.TempDir(), "shop.db")
	orders, err := openOrders(t.Context(), file, queuetest.New(t).Client())
	if err != nil {
		t.Fatal(err)
	}
	defer orders.Close()
	tx, err := orders.db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	other, err := sql.Open("sqlite", file)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if _, err := other.Exec("DELETE FROM kelpie_outbox"); err == nil || !strings.Contains(err.Error(), "locked") {
		t.Errorf("another writer gets %v, want a locked database", err)
	}
}
