package store

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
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
		return unknown || c.IsMoving(err) || IsLate(err)
	})
	if err != nil && unknown {
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	return err
}

// IsLate reports that a call had a connection, but no reply in time. On a new connection that may be
// the reply to the TLS handshake.
func IsLate(err error) bool {
	if errors.Is(err, ErrNoTLS) {
		return errors.Is(err, context.DeadlineExceeded)
	}
	netErr, ok := errors.AsType[net.Error](err)
	return ok && netErr.Timeout() && Cause(err) == "no_answer"
}

// RepeatRead repeats a read while Redis stalls, and while the master is replaced if replies are
// confirmed. A call that comes before a repeated command needs it, or that command has no patience.
func RepeatRead[T any](ctx context.Context, c *Store, read func() (T, error)) (value T, err error) {
	err = c.retry(ctx, func() (err error) {
		value, err = read()
		return err
	}, func(err error) bool { return IsLate(err) || c.Sentinel.Confirms() && c.IsMoving(err) })
	return value, err
}

// repeatPipeline is RepeatRead for the reads of a pipeline.
func (c *Store) repeatPipeline(ctx context.Context, pipe redis.Pipeliner) error {
	cmds := pipe.Cmds()
	_, err := RepeatRead(ctx, c, func() (any, error) {
		try := c.Redis.Pipeline()
		for _, cmd := range cmds {
			cmd.SetErr(nil)
		}
		_ = try.BatchProcess(ctx, cmds...) // it only collects them
		return nil, PipelineError(try.Exec(ctx))
	})
	return err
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
