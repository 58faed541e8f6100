package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/cmdnode"
)

// Run joins the cluster and runs jobs until ctx ends or Stop is called. Then it drains and returns
// nil, a HandBackError, or ErrAborted if the drain was cut short. It waits for Redis to
// become reachable. If it fails before ctx ends, ErrConfig, queue.ErrRefused and
// queue.ErrWrongType need a fix by an operator. Other errors may be temporary, such as an
// address in use. A node runs only once, so make a new node to try again.
//
// Handlers, middleware and Config.OnError see the values of ctx, but not its span or its end.
func (n *Node) Run(ctx context.Context) error {
	running, err := n.life.Begin(ctx)
	if err != nil {
		return err
	}
	return n.runToEnd(running)
}

// Start runs the node in the background. It returns nil when the node takes jobs, or else an error
// that Run could return. After an error the node has ended, so make a new node to try again.
//
// ctx limits only the start, and may end afterwards. Give it a deadline, because Start waits for
// Redis to become reachable. If ctx ends first, the error wraps ctx.Err() and says what the node was
// waiting for. Handlers, middleware and Config.OnError see the values of ctx, but not its span or its end.
func (n *Node) Start(ctx context.Context) error {
	running, err := n.life.Begin(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	go func() { _ = n.runToEnd(running) }() // Wait returns the error
	for !n.hasJoined() {
		select {
		case <-n.life.Ended():
			return cmp.Or(n.Wait(), errors.New("the node was stopped before it had started"))
		case <-ctx.Done():
			err := fmt.Errorf("the node did not start: %w while it was waiting for Redis: %w", ctx.Err(), n.redisTrouble())
			_ = n.Stop(ctx) // the cause of the failure matters more than the result of the stop
			return err
		case <-time.After(checkStartEvery):
		}
	}
	return nil
}

const checkStartEvery = 5 * time.Millisecond

func (n *Node) hasJoined() bool {
	current := n.sessions.Current()
	return current != nil && current.HasJoined()
}

// redisTrouble says why Redis has not registered a node that starts.
func (n *Node) redisTrouble() error {
	silent := errors.New("it has not answered yet")
	if !n.redisReady.Load() {
		return silent
	}
	return cmp.Or(n.redis.Failure(), silent)
}

// Stop drains the node: it takes no more jobs, and lets the running handlers finish for up to
// Config.DrainTimeout. If ctx ends first, their jobs return to their queues, as with Config.Abort. So
// do not pass a context that the signal to stop has already cancelled.
//
// Stop returns when the node has ended, with the result of Wait. It may be called several times, and
// also for a node that was never started. Such a node cannot start afterwards.
func (n *Node) Stop(ctx context.Context) error {
	if wasUnused := n.life.Stop(); wasUnused {
		n.client.close()
		n.life.End(nil)
	}
	select {
	case <-n.life.Ended():
	case <-ctx.Done():
		n.life.Abort()
	}
	return n.Wait()
}

// Wait blocks until the node has ended, and returns what Run would return. After a successful Start,
// a node ends by itself only for a cause that waiting does not solve, such as a Redis that refuses its user.
func (n *Node) Wait() error { return n.life.Wait() }

// runToEnd is the one run of a node, for both Run and Start.
func (n *Node) runToEnd(ctx context.Context) (err error) {
	defer func() { n.life.End(err) }()
	defer n.life.AbortOn(n.cfg.Abort)()
	defer n.client.close()
	// A program that has called "go n.Run(ctx)" does not see the error. The kelpie command prints it itself.
	if err = n.run(ctx); err != nil && ctx.Err() == nil && !cmdnode.Is(ctx) {
		n.log.Error().Err(err).Msg("the node has given up, and runs no jobs")
	}
	return err
}
