package queuetest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

// docs/guides/unique.md shows these functions.

var recalculate = queue.Define[int]("customer.recalculate")

// Many changes of a customer within five seconds make one job.
func customerChanged(ctx context.Context, c *queue.Client, id int) error {
	_, err := recalculate.Enqueue(ctx, c, id, queue.JobOptions{
		Unique: fmt.Sprint(id), OnDuplicate: queue.DuplicateUpdate, Delay: 5 * time.Second,
	})
	return err
}

var digest = queue.Define[string]("mail.digest")

// A user gets at most one digest a day, and none that is six hours late.
func sendDigest(ctx context.Context, c *queue.Client, user string) error {
	_, err := digest.Enqueue(ctx, c, user, queue.JobOptions{
		Unique: user, UniqueFor: 24 * time.Hour, Expires: 6 * time.Hour,
	})
	if errors.Is(err, queue.ErrDuplicate) {
		return nil
	}
	return err
}

func TestACustomerIsRecalculatedOnce(t *testing.T) {
	s := queuetest.New(t)
	for range 3 {
		if err := customerChanged(t.Context(), s.Client(), 17); err != nil {
			t.Fatal(err)
		}
		s.Advance(time.Second)
	}
	queuetest.RequireEnqueued(t, s, recalculate, queuetest.Unique("17"), queuetest.Times(1))
	queuetest.RequireEnqueued(t, s, recalculate, queuetest.DueIn(2*time.Second))
}

func TestADigestGoesOutOnceADayAndNeverLate(t *testing.T) {
	s, sent := queuetest.New(t), 0
	for _, wait := range []time.Duration{6 * time.Hour, 6*time.Hour + time.Millisecond} {
		if err := sendDigest(t.Context(), s.Client(), "ada"); err != nil {
			t.Fatal(err)
		}
		s.Advance(wait)
		queuetest.Work(t, s, digest, func(context.Context, *queue.Job[string]) error { sent++; return nil })
		if err := sendDigest(t.Context(), s.Client(), "ada"); err != nil {
			t.Fatal(err)
		}
		s.Advance(24*time.Hour - wait)
	}
	q, err := s.Client().Queue(t.Context(), queue.DefaultQueue)
	if n := q.Totals; err != nil || sent != 1 || n.Enqueued != 2 || n.Completed != 1 || n.Expired != 1 || n.Cancelled != 0 {
		t.Errorf("%d were sent; %+v, %v", sent, n, err)
	}
}
