package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

// These tests need no Redis.

// order posts an order, and expects that the shop accepts it.
func order(t *testing.T, s *queuetest.Space, body string) {
	t.Helper()
	w := httptest.NewRecorder()
	placeOrder(s.Client())(w, httptest.NewRequest(http.MethodPost, "/orders", strings.NewReader(body)))
	if w.Code != http.StatusAccepted {
		t.Fatalf("status %d: %s", w.Code, w.Body)
	}
}

func TestARepeatedOrderHasOneInvoice(t *testing.T) {
	s := queuetest.New(t)
	order(t, s, `{"order":17,"to":"ada@example.org"}`)
	order(t, s, `{"order":17,"to":"ada@example.org"}`)
	queuetest.RequireEnqueued(t, s, SendInvoice, queuetest.Input(Invoice{17, "ada@example.org"}), queuetest.Times(1))
}

func TestAFullMailboxDelaysTheInvoice(t *testing.T) {
	s := queuetest.New(t, queuetest.Options{Middleware: []queue.Middleware{logAttempt}})
	order(t, s, `{"order":17,"to":"ada@example.org"}`)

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
	order(t, s, `{"order":17,"to":"ada"}`)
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
