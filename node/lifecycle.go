package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	childprocess "github.com/kelpiehq/kelpie/internal/basics/child"
	"github.com/kelpiehq/kelpie/internal/basics/cmdnode"
	"github.com/kelpiehq/kelpie/internal/basics/logbridge"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/lifecycle"
	"github.com/kelpiehq/kelpie/node/internal/session"
)

// Run joins the cluster and runs jobs. It blocks until ctx ends or Stop is called, and then shuts down
// gracefully: the node takes no more jobs, and waits up to Config.DrainTimeout for the running handlers. If
// Redis is unreachable at the start, Run waits for it.
//
// After a shutdown Run returns nil, ErrAborted if the shutdown was cut short, or a *HandBackError if jobs
// could not be returned to Redis.
//
// Run can also fail before ctx ends. ErrConfig, queue.ErrRefused and queue.ErrWrongType need a fix by an
// operator. Other errors may be temporary, such as an address that is in use. A node runs only once, so create
// a new node to try again.
//
// Handlers, middleware and Config.OnError see the values of ctx. They do not inherit its trace span or its
// cancellation.
func (n *Node) Run(ctx context.Context) error {
	running, err := n.life.Begin(ctx)
	if err != nil {
		return err
	}
	return n.runToEnd(running)
}

// Start runs the node in the background, for a program that has other work to do. It returns nil once the node
// takes jobs. Call Stop to end the node. If the start fails, Start returns the error that Run would return.
// The node has then ended, so create a new node to try again.
//
// ctx limits only the start, and may end afterwards. Give it a deadline, because Start waits for Redis to
// become reachable. If ctx ends first, the error wraps ctx.Err() and says what the node was waiting for.
//
// Handlers, middleware and Config.OnError see the values of ctx. They do not inherit its trace span or its
// cancellation.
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

// redisTrouble returns the reason why a starting node is not registered in Redis yet.
func (n *Node) redisTrouble() error {
	silent := errors.New("it has not answered yet")
	if !n.redisReady.Load() {
		return silent
	}
	return cmp.Or(n.redis.Failure(), silent)
}

// Stop shuts the node down gracefully: the node takes no more jobs, and waits up to Config.DrainTimeout for
// the running handlers. If ctx ends first, the running jobs return to their queues at once, as with
// Config.Abort. So do not pass a context that SIGTERM has already cancelled. Returning the jobs takes a moment
// after the end of ctx. If Redis does not answer for 0.5 s of that time, the node ends without returning them.
//
// Stop blocks until the node has ended, and returns the result of Wait. It may be called several times. It may
// also be called on a node that was never started, and that node cannot be started afterwards.
//
// The node waits for its handlers, so a handler cannot wait for the node. If ctx comes from one of the node's
// handlers, from its middleware or from Config.OnError, Stop only begins the shutdown, and returns nil. The
// running jobs then finish as usual, and no further job starts.
func (n *Node) Stop(ctx context.Context) error {
	if ctx.Value(ownContext{n.life}) != nil {
		n.life.Stop()
		n.awaitDraining()
		return nil
	}
	if wasUnused := n.life.Stop(); wasUnused {
		n.client.close()
		n.life.End(nil)
	}
	select {
	case <-n.life.Ended():
	case <-ctx.Done():
		n.life.Abort()
		if n.redisReady.Load() && !n.life.WaitWhileAnswered(n.pingRedis) {
			n.redis.Close() // each remaining step of the stop then fails at once, and not at its own time-out
		}
	}
	return n.Wait()
}

// pingRedis makes a small call that every node has the right to make.
func (n *Node) pingRedis(ctx context.Context) error {
	_, _, err := store.Of(n.redis.Control).LastBeat(ctx, n.cfg.Name)
	return err
}

// ownContext is a key of the contexts that a node gives to the user's code.
type ownContext struct{ life *lifecycle.Life }

// awaitDraining waits for the moment that a stopping node needs until it takes no more jobs.
func (n *Node) awaitDraining() {
	for began := time.Now(); time.Since(began) < time.Second; time.Sleep(time.Millisecond) {
		if s := n.sessions.Current(); s == nil || s.Phase() >= session.PhaseDraining {
			return
		}
	}
}

// Wait blocks until the node has ended, and returns the error that Run would return. Use it after Start to
// learn when and how the node has ended. A started node keeps running until it is stopped, even while Redis is
// down or rejects the node's login.
func (n *Node) Wait() error { return n.life.Wait() }

// runToEnd runs the node for both Run and Start, and records the result for Wait.
func (n *Node) runToEnd(ctx context.Context) (err error) {
	defer func() { n.life.End(err) }()
	defer logbridge.Flush(n.cfg.Log, n.cfg.Logger)
	defer n.life.AbortOn(n.cfg.Abort)()
	defer n.client.close()
	// Package command passes the namespace on to the programs that it starts.
	ctx = childprocess.WithNamespace(ctx, childprocess.Namespace{Redis: n.cfg.Redis, Prefix: n.cfg.Prefix})
	// A program that has called "go n.Run(ctx)" does not see the error. The kelpie command prints it itself.
	if err = n.run(ctx); err != nil && ctx.Err() == nil && !cmdnode.Is(ctx) {
		n.log.Error().Err(err).Msg("the node has given up, and runs no jobs")
	}
	return err
}
