package store

import (
	"context"
)

// When Redis fails over, the clients reconnect by themselves, and the change of the master is easy to miss. Yet a
// failover can lose the last writes. So the sweeper's node records each new master in the audit log, where
// operators see it (NoteMaster). Code that must check its data again after a failover or a restart compares the id
// of the Redis process (RunID).

// NoteMaster stores the address of the master that the Sentinels name. If a different address was stored before, it
// also writes the failover to the audit log.
func (c *Store) NoteMaster(ctx context.Context, addr string) error {
	meta := c.Keys.Shared("meta")
	old, err := c.Redis.HGet(ctx, meta, "master").Result()
	if err != nil && !IsNil(err) || old == addr {
		return WrapError("note the master", err)
	}
	if old != "" {
		if err := c.Record(ctx, AuditEntry{Who: "Sentinel", What: ActionFailover, Target: addr, Detail: "in place of " + old}); err != nil {
			return err
		}
	}
	return WrapError("note the master", c.Force(ctx, func(pipe Pipe) { pipe.HSet(ctx, meta, "master", addr) }))
}

// RunID returns the random id of the Redis process that answers, so it changes with a failover or a restart. It is
// "" if the server does not tell it.
func (c *Store) RunID(ctx context.Context) (string, error) {
	text, err := c.Redis.Info(ctx, "server").Result()
	return parseInfo(text)["run_id"], WrapError("ask Redis", err)
}
