package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
	"github.com/kelpiehq/kelpie/queue"
)

// Kelpie keeps jobs only in Redis, so a wrong setting of Redis can lose them although every node works. These
// checks of "kelpie doctor" look for such settings: no persistence, a policy that evicts keys, missing replicas,
// and too few connections or rights. They also measure latency and compare the clocks.
//
// Managed services often refuse CONFIG GET, or leave fields out of INFO. Many checks therefore have a third outcome
// beside good and bad, which says that the value cannot be seen.

// connectRedis connects to Redis, and reads the facts that the other checks of Redis need. If Redis cannot be used,
// it leaves d.client nil, so that those checks are skipped. The caller must call done to close the connection.
func (d *doctor) connectRedis(ctx context.Context) (found finding, done func()) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	c, done, err := d.Dial()
	if err != nil {
		return errorFinding(err), func() {}
	}
	d.server, err = store.Of(c).Server(ctx)
	if err != nil && !(errors.Is(err, queue.ErrRefused) && strings.Contains(err.Error(), "NOPERM")) {
		return errorFinding(d.explain(err)), done
	}
	d.client = c
	if err != nil {
		return warn("the missing rights are below", "%s answers, but refuses to report its version", d.Address()), done
	}
	d.info, _ = store.Of(c).Info(ctx) // Server has just read INFO successfully
	d.nodes, d.nodesErr = nodestore.Of(c).Nodes(ctx)
	d.nodes = overview.WithoutReplaced(d.nodes)
	if errors.Is(d.nodesErr, queue.ErrBusy) && store.Of(c).Cluster == nil {
		d.client = nil // a busy Redis would not answer the other checks either
		return errorFinding(d.explain(d.nodesErr)), done
	}
	if d.server.TooOld() {
		d.client = nil // the other checks would blame its missing commands on its settings
		return bad(cli.ExitConfig, "install "+store.MinVersion+" or newer, or Valkey", "%s at %s is too old", d.server.Name(), d.Address()), done
	}
	return fine("%s at %s", d.server.Name(), d.Address()), done
}

// isSlow reports whether err is a timeout of a Redis that answered when the doctor connected. It is false on a
// Redis Cluster, where the timeout may come from another master that is down.
func (d *doctor) isSlow(err error) bool {
	timedOut := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	return timedOut && d.client != nil && store.Of(d.client).Cluster == nil
}

// explain is like Explain, but it describes a Redis that timed out after answering as slow, and not as unreachable.
func (d *doctor) explain(err error) error {
	if d.isSlow(err) {
		return cli.Errorf(cli.ExitUnreachable, "check the load of this machine and of Redis, and try again",
			"Redis at %s is slow: it answered at first, but not in time for this check", d.Address())
	}
	return d.Explain(err)
}

// needsInfo skips a check if Redis has refused the INFO command.
func (d *doctor) needsInfo(check checkFunc) checkFunc {
	if d.info == nil {
		return func(context.Context) []finding { return nil }
	}
	return check
}

func (d *doctor) checkRights(ctx context.Context) []finding {
	if d.server.Embedded() {
		return nil
	}
	if err := store.Of(d.client).CheckRights(ctx); err != nil {
		return []finding{errorFinding(d.explain(err))}
	}
	return []finding{fine("the user may do all that nodes and this command line need")}
}

func (d *doctor) checkData(ctx context.Context) []finding {
	if err := d.CheckFormat(ctx, d.client); err != nil {
		return []finding{errorFinding(err)}
	}
	return []finding{fine("namespace %s can be read by this version", d.Prefix)}
}

// checkKeys looks for keys of the wrong type, which another program has written.
func (d *doctor) checkKeys(ctx context.Context) (all []finding) {
	wrong, err := store.Of(d.client).CheckKeys(ctx)
	if err != nil && !errors.Is(err, queue.ErrRefused) { // checkRights reports a refusal
		all = append(all, errorFinding(d.explain(err)))
	}
	for _, k := range wrong {
		all = append(all, bad(cli.ExitFailed, fmt.Sprintf("find the program that writes there, then move the key away: redis-cli RENAME '%s' '%s.moved'", k.Key, k.Key),
			"the key %s holds a %s, not a %s", k.Key, k.Found, k.Want))
	}
	if len(all) == 0 && err == nil {
		all = append(all, fine("all have the right type"))
	}
	return all
}

// askElsewhere is the advice for a setting that Redis does not show. It names the console of a managed service as
// well as the missing rights, because such a service refuses these commands to every user.
const askElsewhere = "look in the console of a managed service; on your own Redis, run this as a user with the rights config|get and acl|dryrun"

// judgePersistence says which jobs a crash of Redis, or of its machine, can lose.
func judgePersistence(s store.Server, info map[string]string) (all []finding) {
	const appendonly = overview.AdviceAppendOnly
	switch {
	case s.Embedded():
		return []finding{bad(cli.ExitFailed, "install redis-server or valkey-server", "an embedded store, which keeps nothing")}
	case !s.AOF && s.NoConfig:
		all = append(all, warn("on your own Redis set appendonly yes; "+overview.AdviceNoAOF,
			"no AOF, and whether Redis takes snapshots cannot be seen, because it refuses CONFIG GET: its restart may lose all jobs"))
	case !s.AOF && !s.RDB:
		all = append(all, bad(cli.ExitFailed, appendonly, "Redis keeps nothing on disk: its restart loses all jobs"))
	case !s.AOF:
		all = append(all, warn(appendonly, "snapshots only: a crash of Redis loses the jobs since the last one, and a new cluster starts only with --allow-job-loss"))
	case s.Fsync == "no":
		all = append(all, warn("redis-cli CONFIG SET appendfsync everysec, then CONFIG REWRITE, on each server",
			"AOF with appendfsync no: a crash of the machine may lose many seconds of jobs"))
	case s.Fsync == "always":
		all = append(all, fine("AOF, a crash of the machine loses nothing"))
	case s.Fsync == "everysec":
		all = append(all, fine("AOF, a crash of the machine may lose 2 s of jobs"))
	default:
		all = append(all, warn(askElsewhere, "AOF, but appendfsync cannot be seen, because Redis refuses CONFIG GET"))
	}
	switch {
	case s.Forgets():
		all = append(all, bad(cli.ExitFailed, "redis-cli ACL SETUSER default off '~*' '&*' +@all, and the same in the configuration of each server",
			"the default user of Redis is not allowed to write: a restart of Redis may drop all jobs from its AOF"))
	case s.AOF && s.Replay == "" && s.Fsync != "": // without Fsync, the warning above asks for both rights
		all = append(all, warn("on your own Redis, redis-cli ACL GETUSER default must show ~* and +@all, or a restart may drop all jobs from the AOF; a managed service looks after that itself",
			"the rights of the default user of Redis cannot be seen, because Redis refuses ACL DRYRUN"))
	}
	for _, last := range []struct{ field, what string }{
		{"aof_last_write_status", "write to the AOF"}, {"aof_last_bgrewrite_status", "rewrite of the AOF"}, {"rdb_last_bgsave_status", "snapshot"},
	} {
		if v := info[last.field]; v != "" && v != "ok" {
			all = append(all, bad(cli.ExitFailed, "look at the free disk space (df -h) and the log of Redis", "the last %s failed; Redis may refuse writes", last.what))
		}
	}
	return all
}

func (d *doctor) checkMemory(ctx context.Context) []finding {
	full := errors.Is(store.Of(d.client).CheckWrites(ctx), queue.ErrFull)
	return judgeMemory(d.server, d.info, full, d.Config.AllowEviction || d.Config.AllowJobLoss)
}

// judgeMemory says how full Redis is, and what happens when it is full. The argument "full" says that Redis refuses
// writes for lack of memory, and "allowed" says that the operator has accepted the eviction of jobs.
func judgeMemory(s store.Server, info map[string]string, full, allowed bool) (all []finding) {
	if s.Embedded() {
		return nil
	}
	// The keeper of a machine sets this maxmemory to make Redis refuse new jobs while disks are nearly full.
	if s.MaxBytes == health.Brake {
		return []finding{bad(cli.ExitFailed, overview.AdviceBrake, overview.Braking)}
	}
	const noeviction = overview.AdviceNoEviction
	used, most, of := infoNumber(info["used_memory"]), s.MaxBytes, "maxmemory"
	if most == 0 {
		most, of = infoNumber(info["total_system_memory"]), "the memory of its machine"
	}
	switch {
	case s.Evicts() && allowed:
		all = append(all, warn(noeviction, "maxmemory-policy is %s: a full Redis deletes jobs (--allow-eviction)", s.Eviction))
	case s.Evicts():
		all = append(all, bad(cli.ExitConfig, noeviction, "maxmemory-policy is %s: a full Redis deletes jobs, so nodes refuse to start", s.Eviction))
	case s.EvictsLock():
		all = append(all, warn(noeviction, "maxmemory-policy is %s: a full Redis deletes history and the state of workers", s.Eviction))
	}
	if gone := infoNumber(info["evicted_keys"]); gone > 0 {
		all = append(all, bad(cli.ExitFailed, noeviction+"; give Redis more memory, or other data a Redis of their own", "Redis has deleted %s keys since its start", cli.FormatCount(gone)))
	}
	if s.Eviction == "" {
		all = append(all, warn(store.CheckEviction, "this Redis does not tell its maxmemory-policy"))
	}
	if most == 0 {
		return append(all, judgeUnknownLimit(used, full))
	}
	share := 100 * used / most
	found := fmt.Sprintf("%s used, %d %% of %s", humanize.IBytes(uint64(used)), share, of)
	const advice = `raise maxmemory, or free the largest queue as "kelpie top" advises`
	switch {
	case full || s.MaxBytes > 0 && share >= 100:
		return append(all, bad(cli.ExitFailed, advice, "Redis is full and takes no new jobs: %s", found))
	case share >= overview.MemoryPercent:
		return append(all, warn(advice+": a full Redis takes no new jobs", "%s", found))
	}
	return append(all, fine("%s", found))
}

const adviceMoreMemory = `give Redis more memory in the console of its service, or free the largest queue as "kelpie top" advises`

// judgeUnknownLimit judges the memory of a Redis that does not report its limit. used is 0 if Redis does not report
// its used memory either.
func judgeUnknownLimit(used int64, full bool) finding {
	use := ""
	if used > 0 {
		use = "; " + humanize.IBytes(uint64(used)) + " used"
	}
	if full {
		return bad(cli.ExitFailed, adviceMoreMemory, "Redis is full and takes no new jobs%s", use)
	}
	return warn("set an alert for its memory in the console of its service", "this Redis does not tell its limit, so Kelpie cannot warn before it is full%s", use)
}

// checkReplication checks the replicas, and whether Redis waits for them.
func (d *doctor) checkReplication(ctx context.Context) []finding {
	if d.server.Embedded() {
		return nil
	}
	least := -1 // -1 if the setting cannot be read
	for _, name := range []string{"min-replicas-to-write", "min-slaves-to-write"} {
		if v, err := d.RDB.ConfigGet(ctx, name).Result(); err == nil && v[name] != "" {
			least = max(least, int(infoNumber(v[name])))
		}
	}
	if least > 0 && d.server.IgnoresReplicas() {
		return []finding{bad(cli.ExitFailed, "install Redis "+store.MinVersion+" or newer, or Valkey",
			"Redis %s stores jobs although fewer replicas are there than min-replicas-to-write: a failover loses them", d.server.Version)}
	}
	return []finding{judgeReplication(d.server.Replicas, least, d.info)}
}

func judgeReplication(replicas, least int, info map[string]string) finding {
	online := 0
	for i := range replicas {
		if strings.Contains(info["slave"+strconv.Itoa(i)], "state=online") {
			online++
		}
	}
	good, required := info["min_slaves_good_slaves"] // INFO has this field only if min-replicas-to-write is on
	switch {
	case least < 0 && good == "0":
		return bad(cli.ExitFailed, "bring the replicas back", "no replica is current, and min-replicas-to-write is on: Redis refuses writes")
	case online < least:
		return bad(cli.ExitFailed, "bring the replicas back, or lower min-replicas-to-write",
			"replicas online: %d, min-replicas-to-write: %d: Redis refuses writes", online, least)
	case online < replicas:
		return warn("look at the log of the others; a long copy is normal after a restart", "replicas online: %d of %d", online, replicas)
	case replicas == 0:
		return fine("master without replicas")
	case least < 0 && required:
		return fine("master, replicas: %d, min-replicas-to-write is on", replicas)
	case least < 0:
		return fine("master, replicas: %d; a failover may lose the last jobs", replicas)
	case least == 0:
		return fine("master, replicas: %d; a failover may lose the last jobs, since min-replicas-to-write is 0", replicas)
	}
	return fine("master, replicas: %d, min-replicas-to-write: %d", replicas, least)
}

// neededConnections returns how many connections the nodes may open to one server under load. On a Redis Cluster a
// node needs more, because it waits for new jobs on a separate connection for each queue.
func neededConnections(nodes []nodestore.NodeInfo, cluster bool) (all int64) {
	for _, n := range nodes {
		need := 14 + min(len(n.Queues), 64)
		if len(n.Pulled) > 0 {
			need += 24 + len(n.Pulled)
		}
		if cluster {
			need += min(len(n.Queues), store.MaxBlocking)
		}
		all += int64(need)
	}
	return all
}

func judgeConnections(info map[string]string, needed int64) []finding {
	used, most := infoNumber(info["connected_clients"]), infoNumber(info["maxclients"])
	switch {
	case most == 0:
		return nil
	case used*5 >= most*4:
		return []finding{warn("raise maxclients, on a managed service with a larger plan; a node needs 14 connections and one for each of its queues", "%s of %s connections are in use", cli.FormatCount(used), cli.FormatCount(most))}
	case needed*5 >= most*4:
		return []finding{warn("raise maxclients to "+cli.FormatCount(needed*3/2)+", and the limit of open files of Redis with it; on a managed service choose a larger plan",
			"maxclients is %s, and under load the nodes may open %s connections; %s are in use", cli.FormatCount(most), cli.FormatCount(needed), cli.FormatCount(used))}
	}
	return []finding{fine("%s of %s are in use", cli.FormatCount(used), cli.FormatCount(most))}
}

// The doctor measures up to 50 round trips, and stops early after a second. Otherwise a Redis in another region,
// with 100 ms for a round trip, would use up checkTimeout, and the check would fail instead of reporting the
// latency.
const (
	trips      = 50
	measureFor = time.Second
)

func (d *doctor) checkTimes(ctx context.Context) []finding {
	latency, apart, err := measureTimes(ctx, store.Of(d.client))
	if errors.Is(err, queue.ErrRefused) {
		return nil // checkRights reports it
	} else if err != nil {
		return []finding{errorFinding(d.explain(err))}
	}
	return append([]finding{latency}, of("clock", judgeClock(apart))...)
}

// measureTimes asks Redis for its time repeatedly, and judges the latency of these round trips. apart is how far
// the clock of Redis is ahead of this machine's clock. It is taken from the fastest round trip, which has the
// smallest error.
func measureTimes(ctx context.Context, s *store.Store) (latency finding, apart time.Duration, err error) {
	took := make([]time.Duration, 0, trips)
	start := time.Now()
	for range trips {
		sent := time.Now()
		theirs, err := s.Now(ctx)
		if err != nil {
			return latency, 0, err
		}
		trip := time.Since(sent)
		if len(took) == 0 || trip < slices.Min(took) {
			apart = theirs.Sub(sent.Add(trip / 2))
		}
		took = append(took, trip)
		if time.Since(start) >= measureFor {
			break
		}
	}
	slices.Sort(took)
	return judgeLatency(took[len(took)/2], took[len(took)-1]), apart, nil
}

func judgeLatency(median, worst time.Duration) finding {
	found := fmt.Sprintf("a round trip to Redis takes %s, at worst %s", brief(median), brief(worst))
	switch {
	case median >= 10*time.Millisecond:
		return warn("run nodes near their Redis", "%s: each job pays for it", found)
	case worst >= 500*time.Millisecond:
		return warn("redis-cli --latency-history shows when; look at slow commands (SLOWLOG GET), forks and the network", "%s", found)
	}
	return fine("%s", found)
}

func judgeClock(apart time.Duration) finding {
	if apart.Abs() >= time.Second {
		return warn("set the clocks by NTP: TLS certificates and the times in logs need it; due times do not, since only the clock of Redis counts for them",
			"the clock of this machine is %s apart from that of Redis", brief(apart.Abs()))
	}
	return fine("the clocks are %s apart", brief(apart.Abs()))
}

// checkRedisHost checks how long Redis paused for its last fork. If Redis runs on this machine, it also checks the
// kernel's setting vm.overcommit_memory.
func (d *doctor) checkRedisHost(context.Context) (all []finding) {
	if d.server.Embedded() {
		return nil
	}
	if fork := time.Duration(infoNumber(d.info["latest_fork_usec"])) * time.Microsecond; fork >= 500*time.Millisecond {
		all = append(all, warn("turn transparent huge pages off on its host, or divide the data", "the last fork of Redis took %s, and it did not answer meanwhile", brief(fork)))
	}
	// In an installation of "kelpie machines", the keeper that watches each machine checks the kernel's setting.
	hasKeeper := sentinel.HandleOf(d.RDB).Confirms() && health.ReadFile() != nil
	if !d.redisIsHere() || hasKeeper {
		return all
	}
	if mode, err := os.ReadFile("/proc/sys/vm/overcommit_memory"); err == nil && strings.TrimSpace(string(mode)) != "1" {
		all = append(all, warn("sysctl vm.overcommit_memory=1, and the same in /etc/sysctl.d", "vm.overcommit_memory is %s: Redis may fail to save when memory is short", strings.TrimSpace(string(mode))))
	}
	return all
}

// redisIsHere reports whether Redis runs on this machine, judging by its address.
func (d *doctor) redisIsHere() bool {
	network, addrs, err := redisurl.Endpoints(string(d.Redis))
	if err != nil || network == "unix" {
		return err == nil
	}
	host, _, _ := net.SplitHostPort(addrs[0])
	return isOwn(host)
}

// isOwn reports whether host is an address of this machine.
func isOwn(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return host == "localhost"
	}
	own, _ := net.InterfaceAddrs()
	return ip.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && p.Addr().Unmap() == ip.Unmap()
	})
}

// infoNumber parses a numeric field of INFO. It returns 0 if the field is missing or not a number.
func infoNumber(s string) int64 {
	n, _ := strconv.ParseInt(s, 10, 64)
	return n
}

// brief formats a duration, rounded to about two significant digits.
func brief(d time.Duration) string {
	unit := time.Microsecond
	for d >= 100*unit {
		unit *= 10
	}
	return d.Round(unit).String()
}
