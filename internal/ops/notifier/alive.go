package notifier

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

// This file calls the outside monitor of the setting notify_alive. The monitor raises an alarm when the calls
// stop, so it also reports the loss of all machines, or of their network.
//
// Every 10 s, each node with the setting tries to create the shared key alive, which expires after 55 s. The node
// that creates the key calls the monitor. So the monitor gets about one call a minute, however many nodes run.

const (
	aliveEvery = 10 * time.Second
	aliveFor   = 55 * time.Second
)

// KeepCalling requests the URL t each minute while the cluster works, until ctx ends. The cluster works if this
// node takes jobs (ready returns nil), some node is the sweeper, and Redis accepts writes. failed is called if the
// monitor does not accept a request.
func (t Target) KeepCalling(ctx context.Context, c *queue.Client, ready func() error, failed func(error)) {
	for wait := interval; sleep(ctx, wait); wait = aliveEvery {
		if ready() != nil {
			continue
		}
		if err := t.callMonitor(ctx, store.Of(c)); err != nil && ctx.Err() == nil {
			failed(err)
		}
	}
}

// callMonitor makes the call of this minute, unless another node has made it. It returns no error of Redis,
// because the node logs the trouble with Redis anyway.
func (t Target) callMonitor(ctx context.Context, s *store.Store) error {
	key := s.Keys.Shared("alive")
	if s.Redis.Exists(ctx, s.Keys.Shared("sweeper")).Val() == 0 || !s.Redis.SetNX(ctx, key, 1, aliveFor).Val() {
		return nil
	}
	call, cancel := context.WithTimeout(ctx, directTimeout)
	defer cancel()
	err := send(call, rand.Text(), webhook.Request{URL: string(t), Method: "GET"})
	if err != nil {
		s.Redis.PExpire(ctx, key, aliveEvery/2) // the next node tries soon; if this fails, it tries after a minute
	}
	return err
}
