package redisserver

import (
	"context"
	"errors"
	"slices"
	"time"
)

// On a Redis Cluster, a queue lives on one master and its replica, which together are a shard. Tests break the
// shard of one queue in order to see what happens to that queue and to the others. They can cut the replica off, so
// that a failover loses the last writes, or freeze both servers, so that the queue is unreachable.

// Shard is a master of a Cluster with its replica.
type Shard struct {
	Master, Replica *Server
	cluster         *Cluster
	key             string
}

// ShardOf returns the shard that stores a key. The cluster must have replicas.
func (c *Cluster) ShardOf(ctx context.Context, key string) (Shard, error) {
	master, err := c.MasterOf(ctx, key)
	return Shard{master, c.servers[(slices.Index(c.servers, master)+Masters)%len(c.servers)], c, key}, err
}

// StopReplication keeps further writes from reaching the replica, until Rejoin. It gives the replica a wrong
// password for the master, and closes their connection.
func (s Shard) StopReplication(ctx context.Context) error {
	return errors.Join(s.Replica.rdb.ConfigSet(ctx, "masterauth", "not "+s.Replica.o.Password).Err(),
		s.Replica.rdb.ClientKillByFilter(ctx, "type", "master").Err())
}

// Rejoin waits until the replica has replaced the killed master, and then restarts the old master as a replica.
func (s Shard) Rejoin(ctx context.Context) error {
	_, err := s.cluster.MasterOf(ctx, s.key)
	return errors.Join(err, s.Replica.rdb.ConfigSet(ctx, "masterauth", s.Replica.o.Password).Err(),
		s.Master.Restart(ctx), s.cluster.WaitHealthy(ctx))
}

// Pause freezes both servers.
func (s Shard) Pause() {
	s.Replica.Pause()
	s.Master.Pause()
}

// Resume continues both servers. The master continues first, so that the replica does not replace it.
func (s Shard) Resume(ctx context.Context) error {
	s.Master.Resume()
	time.Sleep(2 * time.Second)
	s.Replica.Resume()
	return s.cluster.WaitHealthy(ctx)
}
