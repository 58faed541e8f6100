package store

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
)

// A short outage of Redis, such as a failover, should not fail a user's call. Package sender repeats enqueues and
// other numbered commands for that reason. The functions below do the same for reads, and for writes that are safe
// to repeat. They pause between the tries, from 50 ms up to a second, and give up after Store.Patience.

// IsMoving reports whether err comes from a failover or from the migration of a hash slot, so that it will pass
// once the data has a master again. A Redis Cluster says so in its error. If the client waits for replicas to
// confirm each reply (Sentinel.Confirms), every outage counts as a failover.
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

// IsOutage reports whether err is a temporary error of Redis, after which a wait should continue.
func IsOutage(err error) bool {
	kind, _ := Explain(err)
	return kind == jobdata.ErrUnreachable || kind == jobdata.ErrBusy || kind == jobdata.ErrReadOnly || kind == jobdata.ErrFull
}

// Repeat runs call until its outcome is known, for up to Patience, like an enqueue. call must be safe to
// repeat. If Repeat fails and one of the tries may have been applied, it returns ErrUnknown.
func (c *Store) Repeat(ctx context.Context, call func() error) error {
	unknown := false
	err := c.retry(ctx, call, func(err error) bool {
		unknown = unknown || IsUnknown(err)
		return unknown || c.IsMoving(err) || IsLate(err)
	})
	if err != nil && unknown {
		return fmt.Errorf("%w: %w", jobdata.ErrUnknown, err)
	}
	return err
}

// IsLate reports whether a call had a connection, but got no reply in time. On a new connection, the missing reply
// may be the reply to the TLS handshake.
func IsLate(err error) bool {
	if errors.As(err, new(*HandshakeError)) {
		return errors.Is(err, context.DeadlineExceeded)
	}
	netErr, ok := errors.AsType[net.Error](err)
	return ok && netErr.Timeout() && Cause(err) == "no_answer"
}

// RepeatRead repeats a read for up to Patience while Redis does not reply in time. If the client confirms
// replies, it also repeats during a failover. Use it for a read that precedes a repeated command. Otherwise
// the read would fail in an outage that the command could outlast.
func RepeatRead[T any](ctx context.Context, c *Store, read func() (T, error)) (value T, err error) {
	err = c.retry(ctx, func() (err error) {
		value, err = read()
		return err
	}, func(err error) bool { return IsLate(err) || c.Sentinel.Confirms() && c.IsMoving(err) })
	return value, err
}

// RepeatPipeline is RepeatRead for the reads of a pipeline.
func (c *Store) RepeatPipeline(ctx context.Context, pipe Pipe) error {
	cmds := pipe.Cmds()
	_, err := RepeatRead(ctx, c, func() (any, error) {
		try := c.Pipeline()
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
