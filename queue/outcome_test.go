package queue_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// A middleware that reports failures, but no snooze.
func ExampleOutcomeOf() {
	var report queue.Middleware = func(ctx context.Context, _ *queue.Info, next func(context.Context) error) error {
		err := next(ctx)
		switch outcome, delay := queue.OutcomeOf(err); outcome {
		case queue.OutcomeComplete:
			fmt.Println("done")
		case queue.OutcomeSnooze:
			fmt.Println("no failure, again in", delay)
		case queue.OutcomeRetry:
			fmt.Printf("%v, with the delay %v\n", err, delay)
		case queue.OutcomeDead:
			fmt.Println("given up:", err)
		}
		return err
	}

	busy := errors.New("busy")
	for _, err := range []error{
		nil,
		fmt.Errorf("wrapped: %w", queue.Snooze(time.Second)),
		busy,
		queue.RetryIn(time.Minute, busy),
		queue.RetryAfter(time.Hour, busy),
		queue.Discard(busy),
		queue.Undecodable(errors.New("no JSON")),
	} {
		_ = report(context.Background(), &queue.Info{}, func(context.Context) error { return err })
	}
	// Output:
	// done
	// no failure, again in 1s
	// busy, with the delay 0s
	// busy, with the delay 1m0s
	// busy, with the delay 1h0m0s
	// given up: busy
	// given up: payload cannot be decoded: no JSON
}
