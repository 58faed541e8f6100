package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// Invoice is the input of a job.
type Invoice struct {
	Order int    `json:"order"`
	To    string `json:"to"`
}

// SendInvoice is the kind of that job. Producers and handlers share it.
var SendInvoice = queue.Define[Invoice]("invoice.send", queue.JobOptions{Queue: "mail", MaxAttempts: 5})

// ErrMailboxFull is an error of Biller.Send that lasts for a while.
var ErrMailboxFull = errors.New("the mailbox is full")

// Biller holds what the handler needs, so that a test can replace it.
type Biller struct {
	Send func(ctx context.Context, in Invoice) error
}

// Handle runs one attempt of a job.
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

// logAttempt is a middleware: it runs around every handler.
func logAttempt(ctx context.Context, job *queue.Info, next func(context.Context) error) error {
	began := time.Now()
	err := next(ctx)
	outcome, _ := queue.OutcomeOf(err)
	slog.InfoContext(ctx, "attempt ended", "kind", job.Kind, "job", job.ID, "outcome", outcome.String(), "took", time.Since(began))
	return err
}

// reportFailure is the error hook. Call your error tracker here.
func reportFailure(ctx context.Context, f node.FailedAttempt) {
	slog.ErrorContext(ctx, "attempt failed", "job", f.Job.ID, "reason", f.Reason, "last", f.Last, "error", f.Err)
}
