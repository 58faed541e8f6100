package queuetest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

var charge = queue.Define[string]("charge")

// chargeAll enqueues one job for each word. Its first letter is its group.
func chargeAll(t *testing.T, s *Space, words string, o queue.Order) {
	t.Helper()
	for word := range strings.FieldsSeq(words) {
		if _, err := charge.Enqueue(t.Context(), s.Client(), word, queue.JobOptions{ID: word, Group: word[:1], Order: o}); err != nil {
			t.Fatal(err)
		}
	}
}

// requireCharged runs all jobs that can start. The job a2 fails for good.
func requireCharged(t *testing.T, s *Space, want string) {
	t.Helper()
	var ran []string
	Drain(t, s, On(charge, func(_ context.Context, j *queue.Job[string]) error {
		if ran = append(ran, j.In); j.In == "a2" {
			return queue.Discard(errors.New("declined"))
		}
		return nil
	}))
	if got := strings.Join(ran, " "); got != want {
		t.Fatalf("ran %q, want %q", got, want)
	}
}

func TestGroupsTakeTurnsAndKeepTheirOrder(t *testing.T) {
	t.Parallel()
	s := New(t)
	if _, err := queue.Define[int]("other").Enqueue(t.Context(), s.Client(), 1, queue.JobOptions{Group: "c"}); err != nil {
		t.Fatal(err)
	}
	chargeAll(t, s, "a1 a2 a3 b1 b2", queue.OrderStrict)
	RequireEnqueued(t, s, charge, Group("a"), Order(queue.OrderStrict), Times(3))
	RequireNotEnqueued(t, s, charge, Order(queue.OrderSkipDead))
	requireCharged(t, s, "a1 b1 a2 b2")
	if g, err := s.Client().Groups("default").Get(t.Context(), "a"); err != nil || g.State != queue.GroupBlocked || g.Head != "a2" {
		t.Fatalf("group a: %+v, %v", g, err)
	}
	if _, err := s.Client().Remove(t.Context(), "default", "a2", false); err != nil {
		t.Fatal(err)
	}
	requireCharged(t, s, "a3")
}

func TestAdvanceEndsAHoldAndRefillsARate(t *testing.T) {
	t.Parallel()
	s := New(t)
	chargeAll(t, s, "b1 b2 b3", "")
	o := Work(t, s, charge, func(_ context.Context, j *queue.Job[string]) error {
		j.HoldGroup(time.Minute)
		return nil
	})
	if o.Group != "b" || o.Hold != time.Minute {
		t.Fatalf("group %q is held for %v", o.Group, o.Hold)
	}
	if err := s.Client().Groups("default").SetDefault(t.Context(), queue.GroupLimit{Rate: &queue.Rate{Jobs: 1, Per: time.Hour}}); err != nil {
		t.Fatal(err)
	}
	requireCharged(t, s, "")
	s.Advance(time.Minute)
	requireCharged(t, s, "b2")
	s.Advance(time.Hour)
	requireCharged(t, s, "b3")
}
