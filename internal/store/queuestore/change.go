package queuestore

import (
	"context"
	"errors"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// ErrNotEmpty means that Retire has changed nothing, because the queue contains jobs or reserved ids.
var ErrNotEmpty = errors.New("the queue is not empty")

// Changer adds the calls that change a queue. They go through a sender, so that a repeat after a lost reply cannot
// undo a later change.
type Changer struct {
	Store
	sender *sender.Client
}

// Through returns the Changer that uses a sender.
func (c Store) Through(s *sender.Client) Changer { return Changer{c, s} }

// Configure calls configure.lua, which changes the settings of a queue or of one of its groups. op names the
// operation in an error.
func (c Changer) Configure(ctx context.Context, op, queue string, args []any) error {
	return c.change(ctx, op, queue, sender.Command{Script: store.ConfigureScript, Args: args})
}

// SetPause calls pause.lua. paused is "1" or "0", and most is the limit of active jobs. "" leaves a value as it is.
func (c Changer) SetPause(ctx context.Context, op, queue, paused, most string) error {
	return c.change(ctx, op, queue, sender.Command{Script: store.PauseScript, Args: []any{paused, most, store.Actor(ctx)}})
}

// change sends a command that changes the settings of a queue, which must exist.
func (c Changer) change(ctx context.Context, op, queue string, m sender.Command) error {
	if err := jobdata.CheckName("queue", queue); err != nil {
		return err
	}
	err := c.RequireQueue(ctx, queue)
	if err == nil {
		_, err = c.sender.Do(ctx, queue, m)
	}
	return store.Wrap(op, queue, "", err)
}

// Retire marks the queue as retired, unregisters it, and checks that the mark is still there.
// A concurrent enqueue registers the queue and then clears the mark, possibly before the queue
// is unregistered here.
func (c Changer) Retire(ctx context.Context, queue string) error {
	outcome, err := c.sender.Do(ctx, queue, sender.Command{Script: store.RetireScript})
	if err != nil {
		return err
	}
	if outcome != "O" {
		return ErrNotEmpty
	}
	if err := c.Redis.SRem(ctx, c.Keys.Shared("queues"), queue).Err(); err != nil {
		return err
	}
	retired, err := c.Redis.HExists(ctx, c.Keys.Of(queue, "meta"), "retired").Result()
	if err != nil {
		return err
	}
	if retired {
		c.Redis.Unlink(ctx, c.Keys.List(queue, []string{"rates", "worked", "kindruns", "kinderrors"})...) // after an error they expire
		// The sweeper stops reading its ends. If a running flow creates it again, scans find them.
		c.Redis.SRem(ctx, c.Keys.Flow("", "queues"), queue)
		return nil
	}
	if err := c.Register(ctx, queue); err != nil {
		return err
	}
	return fmt.Errorf("%w: a job arrived meanwhile", jobdata.ErrWrongState)
}
