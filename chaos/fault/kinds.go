package fault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// A scenario plans its faults by name, such as "kill" or "redis-full". Each name belongs to a Kind, which says what
// the fault can aim at, what it needs from the test set-up, and how it is injected. Most other files of the package
// define families of kinds, and Kinds collects them all. The family that breaks Redis itself is at the end of this
// file. In the descriptions of kinds, For, Delay and Times are the parameters of a planned fault (history.Fault).

// The aims of a fault: the roles by which a plan names its targets.
const (
	holder   = "holder"   // a node that holds jobs
	sweeper  = "sweeper"  // the node that is the sweeper
	pausing  = "pausing"  // a node with an open circuit breaker
	random   = "random"   // any node
	others   = "others"   // all nodes but one
	all      = "all"      // all nodes
	atRedis  = "redis"    // Redis itself
	producer = "producer" // a producer, or the connection that producers and operator share
	operator = "operator" // the process that acts on whole queues
	worker   = "worker"   // a pull worker
)

// What a kind can need from the test set-up. If the set-up lacks it, the fault is skipped.
const (
	OwnRedis    = "a Redis of the run's own"
	Replicas    = "a Redis with replicas and Sentinels"
	Shards      = "a Redis Cluster of the run's own"
	OwnHandlers = "handlers that can be made to fail"
	ownLinks    = "a proxy in front of Redis"
	ownGossip   = "gossip links that can be broken"
	netns       = "a network namespace for each node"
)

// Kind is one way to break something.
type Kind struct {
	Name  string   // as in history.Fault
	Says  string   // one sentence that describes the fault
	Aims  []string // the possible aims; the first is the default
	Needs []string // what the World must offer besides processes

	holds    []resource // the resources of each target that it reserves against other faults
	oneByOne bool       // no target is chosen or reserved for it; its function "inject" does that if needed
	inject   injectFunc
}

// injectFunc breaks something, waits for as long as the fault lasts, and returns. It registers the repair of each
// step before that step. An error says why the fault could not be injected.
type injectFunc func(ctx context.Context, i *injection) error

// Kinds returns all kinds, by family.
func Kinds() []Kind {
	return slices.Concat(processKinds, handlerKinds, linkKinds, commandKinds, []Kind{lastWordsKind, capacityKind}, gossipKinds, redisKinds, shardKinds, machineKinds, sickKinds, powerCutKinds, fullDiskKinds, slowReplicaKinds, twinKinds, crontabKinds)
}

// Find returns the kind of that name.
func Find(name string) (Kind, bool) {
	for _, k := range Kinds() {
		if k.Name == name {
			return k, true
		}
	}
	return Kind{}, false
}

// Check returns an error if a planned fault has an unknown kind or an invalid aim.
func Check(f history.Fault) error {
	k, ok := Find(f.Kind)
	if !ok {
		return fmt.Errorf("fault %d: there is no kind %q", f.N, f.Kind)
	}
	if f.Aim != "" && !slices.Contains(k.Aims, f.Aim) {
		return fmt.Errorf("fault %d: %s cannot aim at %q, but at %s", f.N, f.Kind, f.Aim, strings.Join(k.Aims, ", "))
	}
	return nil
}

// lacks returns the first requirement of a kind that the world does not meet, or "".
func (w *World) lacks(k Kind) string {
	has := map[string]bool{
		OwnRedis: w.Redis != nil, Replicas: w.Failover != nil, Shards: w.Cluster != nil,
		OwnHandlers: w.Handlers != nil, threeMachines: w.Machines != nil, machines.NeedsSick: w.Machines != nil,
		cronHosts: w.CronHosts != nil, sentinelServers: w.Sentinel != nil,
		ownLinks: len(w.Links) > 0 || w.ClientLink != nil, ownGossip: w.Gossip != nil, netns: len(w.Cables) > 0,
	}
	for _, need := range k.Needs {
		if !has[need] {
			return "it needs " + need
		}
	}
	return ""
}

// redisKinds break Redis itself.
var redisKinds = []Kind{
	redisKind("redis-kill", "kill -9 of Redis, and its restart with what it kept after For", func(ctx context.Context, i *injection) error {
		i.onHeal(i.w.Redis.Restart)
		i.hitRedis()
		i.w.Redis.Kill()
		i.wait(ctx)
		return nil
	}),
	redisKind("redis-pause", "Redis stands still for For (SIGSTOP)", func(ctx context.Context, i *injection) error {
		i.onHeal(func(context.Context) error { i.w.Redis.Resume(); return nil })
		i.hitRedis()
		i.w.Redis.Pause()
		i.wait(ctx)
		return nil
	}),
	redisKind("redis-full", "Redis is out of memory for For", func(ctx context.Context, i *injection) error {
		return i.switchOn(ctx, i.w.Redis.Full)
	}),
	redisKind("redis-disk", "the disk of Redis is full for For", func(ctx context.Context, i *injection) error {
		return i.switchOn(ctx, i.w.Redis.Disk)
	}),
	redisKind("redis-loading", "kill -9 of Redis, and a restart that loads its data for For (default 5 s)", func(ctx context.Context, i *injection) error {
		return i.once(ctx, func(ctx context.Context) error { return i.w.Redis.Reload(ctx, cmp.Or(i.fault.For, 5*time.Second)) })
	}),
	redisKind("redis-busy", "Redis runs one script for For (default 2 s)", func(ctx context.Context, i *injection) error {
		i.hitRedis()
		return i.w.Redis.Busy(ctx, cmp.Or(i.fault.For, 2*time.Second))
	}),
	redisKind("script-flush", "the script cache of Redis is emptied", func(ctx context.Context, i *injection) error {
		return i.once(ctx, i.w.Redis.FlushScripts)
	}),
	redisKind("flush-all", "Redis loses all its data (FLUSHALL)", func(ctx context.Context, i *injection) error {
		return i.once(ctx, i.w.Redis.FlushAll)
	}),
	redisKind("rollback", "Redis is set back to its data of For ago", rollback),
	{
		Name: "failover", Says: "the master dies, a replica takes its place, and the dead one comes back as a replica",
		Aims: []string{atRedis}, Needs: []string{Replicas}, holds: []resource{redis},
		inject: func(ctx context.Context, i *injection) error { return i.once(ctx, i.w.Failover) },
	},
	{
		Name: "redis-stop", Says: "kill -9 of the master and both replicas, and their restart with what they kept after For",
		Aims: []string{atRedis}, Needs: []string{Replicas, sentinelServers}, holds: []resource{redis}, inject: stopAllServers,
	},
}

const sentinelServers = "servers that can be restarted under their Sentinels"

func stopAllServers(ctx context.Context, i *injection) error {
	i.onHeal(i.w.Sentinel.Restart)
	i.hitRedis()
	for _, server := range i.w.Sentinel.Servers() {
		server.Kill()
	}
	i.wait(ctx)
	return nil
}

func redisKind(name, says string, inject injectFunc) Kind {
	return Kind{Name: name, Says: says, Aims: []string{atRedis}, Needs: []string{OwnRedis}, holds: []resource{redis}, inject: inject}
}

// hitRedis records that Redis is hit now.
func (i *injection) hitRedis() {
	i.record(history.FaultEvent{Phase: history.Hit, Target: atRedis})
}

// once hits Redis with an action that needs no repair. The action is not cut short when ctx ends.
func (i *injection) once(ctx context.Context, do func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), repairTimeout)
	defer cancel()
	i.hitRedis()
	return do(ctx)
}

// switchOn turns a condition of Redis on, such as a full memory, until the fault is over.
func (i *injection) switchOn(ctx context.Context, set func(ctx context.Context, on bool) error) error {
	i.onHeal(func(ctx context.Context) error { return set(ctx, false) })
	t := history.Now()
	if err := set(ctx, true); err != nil {
		return errors.Join(err, i.repairLast(ctx))
	}
	i.record(history.FaultEvent{T: t, Phase: history.Hit, Target: atRedis})
	i.wait(ctx)
	return nil
}

// rollback takes a snapshot of Redis, waits for For, and then sets Redis back to the snapshot. That last moment is
// recorded as the hit.
func rollback(ctx context.Context, i *injection) error {
	if err := i.w.Redis.Snapshot(ctx); err != nil {
		return err
	}
	if i.wait(ctx); ctx.Err() != nil {
		i.note("the time for faults was over before Redis was set back")
		return nil
	}
	err := i.once(ctx, i.w.Redis.Rollback)
	if err != nil {
		i.onHeal(i.w.Redis.Restart) // Redis may be down
	}
	return err
}
