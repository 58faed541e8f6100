package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/fault"
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
	"github.com/kelpiehq/kelpie/queue"
)

// A scenario runs on one Redis, on Sentinel, on a Redis Cluster or on three machines, and the user may bring a
// Redis of their own. This file starts the right one, and describes it in a runRedis, so that the rest of the run
// need not tell them apart. It also has the waits and the clean-up in Redis at the end of a run.

// runRedis is the Redis of a run. For the user's own Redis, the fields from "redis" to "machines" are nil, so that
// no fault can touch it.
type runRedis struct {
	url      string
	upstream string // host:port behind the proxies; "" if no proxy can work with this Redis
	topology string
	fsync    string   // the setting appendfsync of the run's own servers
	dirs     []string // the folders of their data
	redis    fault.Redis
	failover func(context.Context) error
	sentinel *redisserver.Sentinel
	cluster  *redisserver.Cluster
	machines *machines.Three
	closers  []func() error
}

// openStore starts what the scenario needs, or takes the user's own Redis.
func openStore(ctx context.Context, r *run) (runRedis, error) {
	if r.Redis != "" {
		return foreignStore(r.Redis)
	}
	o := redisserver.Options{Host: r.cluster.Host(), Fsync: r.Scenario.Server.Fsync}
	if r.Scenario.Server.Cluster {
		return clusterStore(ctx, r, o)
	}
	if r.Scenario.Server.Machines {
		return machineStore(ctx, r)
	}
	if r.Scenario.Server.Sentinel {
		s, err := redisserver.StartSentinel(ctx, r.group, o)
		if err != nil {
			return runRedis{}, err
		}
		st := runRedis{
			url: s.URL(), topology: "sentinel: 1 master, 2 replicas, 3 sentinels; no proxies", fsync: o.Fsync,
			failover: s.Failover, sentinel: s, closers: []func() error{s.Close},
		}
		for _, server := range s.Servers() {
			st.dirs = append(st.dirs, server.Dir())
		}
		return st, nil
	}
	if sync := r.plan.Settings.Sync; sync > 0 {
		env, err := machines.SlowSyncs(ctx, r.group.Dir(), sync)
		o.Env, o.Fsync, o.Dir = env, "always", filepath.Join(r.group.Dir(), "redis-disk")
		if err := errors.Join(err, machines.MountDisk(ctx, r.group, o.Dir)); err != nil {
			return runRedis{}, err
		}
	}
	s, err := redisserver.Start(ctx, r.group, o)
	if err != nil {
		return runRedis{}, err
	}
	return runRedis{
		url: s.URL(), upstream: s.Addr(), topology: "one server, a proxy for each node", fsync: o.Fsync, dirs: []string{s.Dir()},
		redis: &ownRedis{Server: s, run: r}, closers: []func() error{s.Close},
	}, nil
}

// clusterStore starts a Redis Cluster. With ClocksApart, the third shard, which stores the sessions, has the right
// time. The clock of the first shard is behind, and the clock of the second is ahead.
func clusterStore(ctx context.Context, r *run, o redisserver.Options) (runRedis, error) {
	all := redisserver.ClusterOptions{Options: o, Replicas: true, NodeTimeout: 3 * time.Second}
	if d := r.Scenario.Server.ClocksApart; d != 0 {
		all.Each = func(i int, o *redisserver.Options) error {
			return o.ShiftClock([]time.Duration{-d, d, 0}[i%redisserver.Masters])
		}
	}
	c, err := redisserver.StartCluster(ctx, r.group, all)
	if err != nil {
		return runRedis{}, err
	}
	st := runRedis{url: c.URL(), topology: "cluster: 3 masters, 3 replicas; no proxies", cluster: c, closers: []func() error{c.Close}}
	for _, server := range c.Servers() {
		st.dirs = append(st.dirs, server.Dir())
	}
	return st, nil
}

// foreignStore describes the user's own Redis. It gets no proxies if it uses TLS, which a proxy cannot read. Nor
// does it with Sentinel or a cluster, because Redis then tells the nodes the real addresses of the masters.
func foreignStore(address string) (runRedis, error) {
	st := runRedis{url: address, topology: "external Redis, no proxies"}
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "redis" {
		return st, redisurl.CheckURL(address)
	}
	_, addrs, err := redisurl.Endpoints(address)
	if err != nil {
		return st, err
	}
	st.upstream, st.topology = addrs[0], "external Redis, a proxy for each node"
	return st, nil
}

// through returns the URL of Redis with the host and port of a proxy in place of its own.
func (st *runRedis) through(addr string) string {
	u, err := url.Parse(st.url)
	if err != nil {
		return st.url // it has been parsed before
	}
	u.Host = addr
	return u.String()
}

// durable describes the persistence settings of Redis, for run.json.
func (st *runRedis) durable(s store.Server) string {
	switch {
	case st.failover != nil, st.cluster != nil:
		return "failover"
	case st.fsync != "":
		return "appendfsync " + st.fsync
	case s.AOF && s.Fsync != "":
		return "appendfsync " + s.Fsync
	case !s.AOF && s.Fsync != "":
		return "no append-only file"
	}
	return "unknown"
}

// ownRedis is a server that the run has started. Its FlushAll turns the logs on again in the same transaction, so
// that the logs miss no change of a job.
type ownRedis struct {
	*redisserver.Server
	run *run
}

// FlushAll removes all data but the setting that turns the logs on.
func (o *ownRedis) FlushAll(ctx context.Context) error {
	_, err := o.run.rdb.TxPipelined(ctx, func(p redis.Pipeliner) error {
		p.FlushAll(ctx)
		for _, q := range o.run.logs() {
			p.HSet(ctx, store.Of(o.run.space).Key(q, "meta"), "log", "1") // as KeepLog does
		}
		return nil
	})
	return err
}

// removeKeys removes all keys of a prefix from the user's own Redis.
func removeKeys(ctx context.Context, address, prefix string) error {
	rdb, err := queue.Open(address)
	if err != nil {
		return err
	}
	defer rdb.Close()
	space, err := queue.New(rdb, queue.Options{})
	if err != nil {
		return err
	}
	defer space.Close()
	masters, err := store.OnMasters(ctx, store.Of(space), func(m *store.Store) (any, error) { return nil, unlinkAll(ctx, rediscluster.Whole(m.Redis), prefix) })
	for _, m := range masters {
		err = errors.Join(err, m.Err)
	}
	return err
}

// unlinkAll removes the keys of a prefix from one server.
func unlinkAll(ctx context.Context, rdb redis.Cmdable, prefix string) error {
	keys := rdb.Scan(ctx, 0, prefix+":*", 1000).Iterator()
	for key := range keys.Vals(ctx) {
		if !strings.HasPrefix(key, prefix+":") {
			continue // a prefix with a wildcard in it
		}
		if err := rdb.Unlink(ctx, key).Err(); err != nil {
			return fmt.Errorf("the keys of the run, %s:*, could not be removed: %w", prefix, err)
		}
	}
	return keys.Err()
}

// waitUntilIdle waits until no queue has waiting, delayed or active jobs.
func waitUntilIdle(ctx context.Context, space *queue.Client) {
	busy := func(q queue.QueueInfo) bool { return q.Waiting+q.Delayed+q.Active > 0 }
	for ctx.Err() == nil {
		if queues, err := space.Queues(ctx); err == nil && !slices.ContainsFunc(queues, busy) {
			return
		}
		_ = history.Sleep(ctx, 50*time.Millisecond)
	}
}

// waitForKeys waits until the sweeper has deleted the unique keys that no result released, and until no queue is
// marked as having groups. It waits for at most Settings.Settle.
func (r *run) waitForKeys(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, r.plan.Settings.Settle)
	defer cancel()
	for _, q := range r.plan.Settings.Queues {
		for ctx.Err() == nil {
			grouped, err1 := r.rdb.HExists(ctx, store.Of(r.space).Key(q, "meta"), "grouped").Result()
			n, err2 := r.rdb.HLen(ctx, store.Of(r.space).Key(q, "unique")).Result()
			if errors.Join(err1, err2) == nil && !grouped && n == 0 {
				break
			}
			_ = history.Sleep(ctx, 50*time.Millisecond)
		}
	}
}
