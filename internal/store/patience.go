package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/rediscluster"
)

// IsMoving reports an error that ends when the data have a master again. A cluster says so when it
// moves a slot or replaces a master. With confirmed replies, each outage is taken for a failover.
func (c *Store) IsMoving(err error) bool {
	if err == nil || !c.Sentinel.Confirms() {
		return errors.As(err, new(*rediscluster.AgainError))
	}
	switch Cause(err) {
	case "unreachable", "no_answer", "read_only", "busy":
		return true
	}
	return false
}

// Repeat makes a call that is safe to repeat until its outcome is known, for as long as an enqueue
// would. It returns ErrUnknown if a try may have been applied.
func (c *Store) Repeat(ctx context.Context, call func() error) error {
	unknown := false
	err := c.retry(ctx, call, func(err error) bool {
		unknown = unknown || IsUnknown(err)
		return unknown || c.IsMoving(err)
	})
	if err != nil && unknown {
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	return err
}

// ThroughFailover repeats a read while the master is replaced, if replies are confirmed.
func ThroughFailover[T any](ctx context.Context, c *Store, read func() (T, error)) (value T, err error) {
	if !c.Sentinel.Confirms() {
		return read()
	}
	err = c.retry(ctx, func() (err error) {
		value, err = read()
		return err
	}, c.IsMoving)
	return value, err
}

// retry repeats a failed call while again returns true, until the patience or ctx ends.
func (c *Store) retry(ctx context.Context, call func() error, again func(error) bool) error {
	until := time.Now().Add(c.Patience)
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		err := call()
		if err == nil || !again(err) || time.Now().After(until) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pause):
		}
	}
}
