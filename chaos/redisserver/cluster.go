package redisserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
)

// Kelpie also runs on a Redis Cluster, where queues live on different masters and can move between them. To test
// that, this file starts a real cluster on one machine: three masters, and optionally a replica for each. A test
// can then find the master of a queue in order to kill or pause it, or move the queue's hash slot while jobs run.

// Masters is the number of masters of a Cluster.
const Masters = 3

// ClusterOptions configures a Cluster.
type ClusterOptions struct {
	Options                   // for each server; Port must not be set
	Replicas    bool          // give each master one replica
	NodeTimeout time.Duration // a replica replaces a master that is silent this long; default 15 s
	// Each may change the options of server i. Servers 0 to 2 are the masters, and server i+3 is the replica of
	// server i.
	Each func(i int, o *Options) error
}

// Cluster is a Redis Cluster on this machine. It needs Redis 7. Each master keeps serving its slots while other
// masters are down.
type Cluster struct{ servers []*Server }

// StartCluster starts a cluster, and returns when all its servers agree on their roles. That takes about 3 s.
func StartCluster(ctx context.Context, g *process.Group, o ClusterOptions) (_ *Cluster, err error) {
	if o.Options, err = o.withDefaults(ctx); err != nil {
		return nil, err
	}
	c := &Cluster{}
	for i := 0; err == nil && (i < Masters || o.Replicas && i < 2*Masters); i++ {
		_, err = Retry(ctx, func() (any, error) { return nil, c.add(ctx, g, o, i) })
	}
	for i := Masters; err == nil && i < len(c.servers); i++ {
		replica, master := c.servers[i], c.servers[i-Masters]
		err = waitFor(ctx, replica.process(), func(ctx context.Context) error { return replica.rdb.ClusterReplicate(ctx, master.id(ctx)).Err() })
	}
	if err == nil {
		err = c.WaitHealthy(ctx)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start a Redis Cluster: %w", err), c.Close())
	}
	return c, nil
}

// add starts server i and introduces it to the others.
func (c *Cluster) add(ctx context.Context, g *process.Group, all ClusterOptions, i int) error {
	o := all.Options
	bus, err := FreePort(o.Host)
	if o.Name = fmt.Sprint(o.Name, "-", i+1); o.Dir != "" {
		o.Dir = filepath.Join(o.Dir, o.Name)
	}
	o.Args = append([]string{
		"--cluster-enabled", "yes", "--cluster-port", strconv.Itoa(bus), "--cluster-announce-ip", o.Host, "--masterauth", o.Password,
		"--cluster-node-timeout", fmt.Sprint(cmp.Or(all.NodeTimeout, 15*time.Second).Milliseconds()), "--repl-diskless-sync-delay", "0",
		"--cluster-require-full-coverage", "no", "--cluster-replica-validity-factor", "0", "--repl-ping-replica-period", "1",
	}, o.Args...)
	if err == nil && all.Each != nil {
		err = all.Each(i, &o)
	}
	if err != nil {
		return err
	}
	s, err := open(ctx, g, o, "")
	if err != nil {
		return err
	}
	if i < Masters {
		err = errors.Join(s.rdb.Do(ctx, "cluster", "set-config-epoch", i+1).Err(),
			s.rdb.Do(ctx, "cluster", "addslotsrange", i*16384/Masters, (i+1)*16384/Masters-1).Err())
	}
	for _, other := range c.servers {
		err = errors.Join(err, other.rdb.Do(ctx, "cluster", "meet", o.Host, s.port, bus).Err())
	}
	c.servers = append(c.servers, s)
	return err
}

func (s *Server) id(ctx context.Context) string { return s.rdb.ClusterMyID(ctx).Val() }

// WaitHealthy waits until all servers run and know the role of each, and the replicas are in sync.
func (c *Cluster) WaitHealthy(ctx context.Context) error {
	for _, s := range c.servers {
		err := waitFor(ctx, s.process(), func(ctx context.Context) error {
			nodes, info := s.rdb.ClusterNodes(ctx).Val(), s.rdb.ClusterInfo(ctx).Val()
			state, err := s.replication(ctx)
			if err == nil && (!strings.Contains(info, "cluster_state:ok") || !strings.Contains(info, "cluster_slots_ok:16384") || strings.Contains(nodes, "fail") ||
				strings.Count(nodes, "slave") != len(c.servers)-Masters || state["master_link_status"] == "down") {
				<-time.After(50 * time.Millisecond)
				return fmt.Errorf("%s is not ready: %s", s.Addr(), nodes)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Servers returns all servers, in the order of ClusterOptions.Each.
func (c *Cluster) Servers() []*Server { return c.servers }

// URL is the address of the cluster, with the first three servers.
func (c *Cluster) URL() string {
	return "redis+cluster" + strings.TrimPrefix(c.servers[0].URL(), "redis") + "," + c.servers[1].Addr() + "," + c.servers[2].Addr()
}

// MasterOf returns the server that serves a key, such as the name of a queue. If there is none, as during a
// failover, it waits for up to startTimeout.
func (c *Cluster) MasterOf(ctx context.Context, key string) (*Server, error) {
	for deadline := time.Now().Add(startTimeout); time.Now().Before(deadline) && ctx.Err() == nil; <-time.After(50 * time.Millisecond) {
		at := slices.IndexFunc(c.servers, func(s *Server) bool {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			return dial(ctx, s.Addr()) == nil && s.rdb.Exists(ctx, key).Err() == nil
		})
		if at >= 0 {
			return c.servers[at], nil
		}
	}
	return nil, fmt.Errorf("no server of the cluster serves %s", key)
}

// MoveSlot moves the hash slot of a key to another master, as "redis-cli --cluster reshard" does. If halfway is not
// nil, it is called after the first key has moved, so that a test can act while the slot is split between two
// masters.
func (c *Cluster) MoveSlot(ctx context.Context, key string, to *Server, halfway func()) error {
	from, err := c.MasterOf(ctx, key)
	if err != nil || from == to {
		return err
	}
	slot := int(from.rdb.ClusterKeySlot(ctx, key).Val())
	set := func(on *Server, state string, other *Server) error {
		return on.rdb.Do(ctx, "cluster", "setslot", slot, state, other.id(ctx)).Err()
	}
	err = errors.Join(set(to, "importing", from), set(from, "migrating", to))
	for more := true; more && err == nil; halfway = nil {
		var keys []string
		keys, err = from.rdb.ClusterGetKeysInSlot(ctx, slot, 1).Result()
		if more = len(keys) > 0; more {
			args := []any{"migrate", to.o.Host, to.port, keys[0], 0, startTimeout.Milliseconds()}
			if to.o.Password != "" {
				args = append(args, "auth", to.o.Password)
			}
			err = from.rdb.Do(ctx, args...).Err()
		}
		if halfway != nil {
			halfway()
		}
	}
	if err == nil {
		err = errors.Join(set(to, "node", to), set(from, "node", to))
	}
	return err
}

// Close closes the connections to the servers. The group ends the processes.
func (c *Cluster) Close() (err error) {
	for _, s := range c.servers {
		err = errors.Join(err, s.Close())
	}
	return err
}

// ErrNoFaketime says that ShiftClock cannot work here.
var ErrNoFaketime = errors.New("a server with another clock needs Linux and the package libfaketime")

// ShiftClock makes the clock of a server run ahead by d.
func (o *Options) ShiftClock(d time.Duration) error {
	found, _ := filepath.Glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
	if len(found) == 0 {
		return ErrNoFaketime
	}
	// libc comes before jemalloc, which reads the clock while libfaketime starts and would hang.
	o.Env = append(slices.Clip(o.Env), "LD_PRELOAD="+found[0]+" libc.so.6", fmt.Sprintf("FAKETIME=%+d", int(d.Seconds())), "DONT_FAKE_MONOTONIC=1", "FAKETIME_DISABLE_SHM=1")
	return nil
}
