package queuestore

import (
	"context"
	"errors"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// An operator can pause a queue, change its limits, and remove it. Suppose that the reply to a pause is lost, a
// second operator resumes the queue, and the first client then repeats its command. The repeat must not pause the
// queue again. So these commands go through package sender, which numbers them, and Redis answers a repeat with the
// first outcome.

// ErrNotEmpty means that Retire has changed nothing, because the queue contains jobs or reserved ids.
var ErrNotEmpty = errors.New("the queue is not empty")

// Changer adds the calls that change a queue to a Store.
type Changer struct {
	Store
	sender *sender.Client
}

// Through returns a Changer that sends its commands through s.
func (c Store) Through(s *sender.Client) Changer { return Changer{c, s} }

// Configure calls configure.lua, which changes the settings of a queue or of one of its groups. op names the
// operation in an error.
func (c Changer) Configure(ctx context.Context, op, queue string, args []any) error {
	return c.change(ctx, op, queue, sender.Command{Script: store.ConfigureScript, Args: args})
}

// SetPause calls pause.lua, which pauses or resumes a queue, or sets its limit of active jobs. The argument
// "paused" is "1" to pause and "0" to resume, and "most" is the new limit. An empty argument leaves its setting
// unchanged. op names the operation in an error.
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

// Retire removes an empty queue. On a Redis Cluster the registry of queues is in another hash slot than the queue,
// so that takes three steps. Retire marks the queue as retired, deletes its name from the registry, and checks that
// the mark is still there.
//
// The check is needed because an enqueue can arrive meanwhile. The enqueue registers the queue and then clears the
// mark, and it may have registered the queue just before the second step. If the mark is gone, Retire registers the
// queue again and returns ErrWrongState.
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
		// An error is ignored, because these keys also expire.
		c.Redis.Unlink(ctx, c.Keys.List(queue, []string{"rates", "worked", "kindruns", "kinderrors"})...)
		// Stop the sweeper from reading the ends of this queue's jobs for flows. If a running flow creates the
		// queue again, the flow's scans find those ends.
		c.Redis.SRem(ctx, c.Keys.Flow("", "queues"), queue)
		return nil
	}
	if err := c.Register(ctx, queue); err != nil {
		return err
	}
	return fmt.Errorf("%w: a job arrived meanwhile", jobdata.ErrWrongState)
}
