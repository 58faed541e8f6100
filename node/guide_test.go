package node_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

// docs/go.md shows parts of this file.

type Invoice struct {
	Order int
	To    string
}

var SendInvoice = queue.Define[Invoice]("invoice.send", queue.JobOptions{Queue: "mail", MaxAttempts: 5})

func enqueueInvoice(ctx context.Context, address string, in Invoice) (id string, err error) {
	rdb, err := queue.Open(address) // such as redis://127.0.0.1:6379
	if err != nil {
		return "", err
	}
	defer rdb.Close()
	client, err := queue.New(rdb, queue.Options{})
	if err != nil {
		return "", err
	}
	defer client.Close()

	return SendInvoice.Enqueue(ctx, client, in, queue.JobOptions{ID: fmt.Sprint("invoice-", in.Order)})
}

var ErrMailboxFull = errors.New("the mailbox is full")

type Biller struct {
	Send func(ctx context.Context, in Invoice) error
}

func (b Biller) Handle(ctx context.Context, j *queue.Job[Invoice]) error {
	if !strings.Contains(j.In.To, "@") {
		return queue.Discard(fmt.Errorf("%q is no address", j.In.To))
	}
	err := b.Send(ctx, j.In)
	if errors.Is(err, ErrMailboxFull) {
		return queue.RetryIn(time.Hour, err)
	}
	return err
}

func mailNode(address string) node.Config {
	return node.Config{
		Redis:   address,
		Workers: 20,
		Queues:  []node.Queue{{Name: "mail", Weight: 3}, {Name: "default", Max: 5}},
	}
}

func runNode(ctx context.Context, config node.Config, b Biller) error {
	n, err := node.New(config)
	if err != nil {
		return err
	}
	node.Handle(n, SendInvoice, b.Handle)
	return n.Run(ctx)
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

func TestAFullMailboxDelaysTheInvoice(t *testing.T) {
	s := queuetest.New(t)
	if _, err := SendInvoice.Enqueue(t.Context(), s.Client(), Invoice{17, "ada@example.org"}); err != nil {
		t.Fatal(err)
	}

	full := Biller{Send: func(context.Context, Invoice) error { return ErrMailboxFull }}
	queuetest.Work(t, s, SendInvoice, full.Handle)
	queuetest.RequireEnqueued(t, s, SendInvoice, queuetest.DueIn(time.Hour))

	s.Advance(time.Hour)
	working := Biller{Send: func(context.Context, Invoice) error { return nil }}
	if o := queuetest.Work(t, s, SendInvoice, working.Handle); o.State != queue.Completed {
		t.Errorf("second attempt: %v", o)
	}
}

func TestTheGuideListsWhyAnInvoiceDied(t *testing.T) {
	t.Parallel()
	s := queuetest.New(t)
	if _, err := SendInvoice.Enqueue(t.Context(), s.Client(), Invoice{17, "ada"}); err != nil {
		t.Fatal(err)
	}
	queuetest.Work(t, s, SendInvoice, Biller{}.Handle)
	reasons, err := whyDead(t.Context(), s.Client())
	if err != nil || len(reasons) != 1 || !strings.Contains(reasons[0], `"ada" is no address`) {
		t.Errorf("reasons %q, %v: want the one of the handler", reasons, err)
	}
}

func TestTheNodeOfTheGuideRunsAnInvoice(t *testing.T) {
	t.Parallel()
	address, want := redistest.Dedicated(t).URL(), Invoice{17, "ada@example.org"}
	if _, err := enqueueInvoice(t.Context(), address, want); err != nil {
		t.Fatal(err)
	}
	if _, err := enqueueInvoice(t.Context(), address, want); !errors.Is(err, queue.ErrExists) {
		t.Fatalf("second enqueue: %v, want ErrExists", err)
	}
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	config := mailNode(address)
	config.Gossip = "off" // the default port may belong to another test
	var got Invoice
	err := runNode(ctx, config, Biller{Send: func(_ context.Context, in Invoice) error {
		got = in
		stop()
		return nil
	}})
	if err != nil || got != want {
		t.Errorf("the handler got %v and Run returned %v, want %v and no error", got, err, want)
	}
}
