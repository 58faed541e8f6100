package store

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
)

// Jobs are only as safe as the Redis that stores them. A Redis without an append-only file loses jobs when it
// restarts, and a Redis that evicts keys deletes jobs when it is full. Neither causes an error that Kelpie could
// see at that moment. So the code below reads the version and the settings of the server beforehand, and turns each
// risk into a warning that says what to change.

// Server describes a Redis server: its version, and the settings that decide whether jobs can be lost.
type Server struct {
	Engine   string // "redis", "valkey" or "miniredis" (the embedded store)
	Version  string // the version of the engine, such as "7.0.15"
	Role     string // the replication role: "master" or "slave"
	Cluster  bool   // the server runs in cluster mode
	AOF      bool   // the append-only file is enabled
	Fsync    string // the setting appendfsync, or "" if the command CONFIG is not allowed
	RDB      bool   // the server takes snapshots; also true if NoConfig is set
	NoConfig bool   // CONFIG is not allowed, so it is unknown whether the server takes snapshots
	Eviction string // the setting maxmemory-policy
	MaxBytes int64  // the setting maxmemory; 0 means no limit
	Bytes    int64  // the memory in use (used_memory)
	Replicas int    // the number of connected replicas
	// Replay tells whether Redis's default user may write: "OK", the reason why it may not, or "" if that is
	// unknown. This matters because most versions replay the append-only file with the permissions of that user.
	Replay string
}

// Embedded reports whether the server is the in-process store, which loses all jobs when the process ends.
func (s Server) Embedded() bool { return s.Engine == "miniredis" }

// Forgets reports whether a restart of Redis may lose all jobs although the append-only file contains them. That
// can happen if Redis's default user may not write, because Redis 7.0 and Valkey 9.1 replay the file as that user.
// Redis 8.8 keeps the jobs.
func (s Server) Forgets() bool { return s.AOF && s.Replay != "" && s.Replay != "OK" }

// Evicts reports whether the eviction policy (allkeys-*) lets Redis delete jobs when its memory is full.
func (s Server) Evicts() bool { return strings.HasPrefix(s.Eviction, "allkeys-") }

// EvictsLock reports whether the eviction policy (volatile-*) lets Redis delete keys with an expiry when its memory
// is full. Jobs are safe then, because they have no expiry, but Redis may delete the lock of the sweeper, which is
// the leader among the nodes.
func (s Server) EvictsLock() bool { return strings.HasPrefix(s.Eviction, "volatile-") }

// NearlyFull reports whether Redis uses at least 95 % of maxmemory. To find out whether Redis already rejects
// writes, call CheckWrites.
func (s Server) NearlyFull() bool { return s.MaxBytes > 0 && s.Bytes >= s.MaxBytes/100*95 }

// setNoEviction is the advice for an evicting policy.
const setNoEviction = "set maxmemory-policy noeviction, on a managed service in its parameter group or console"

// CheckEviction is the advice for a server that does not tell its policy, such as Redis Cloud.
const CheckEviction = `check in the console of its service that the eviction policy is "no eviction", or a full Redis deletes jobs`

// Name returns the name and the version of the server program, such as "redis-server 7.0.15".
func (s Server) Name() string {
	if s.Embedded() {
		return s.Engine
	}
	return s.Engine + "-server " + s.Version
}

// String summarizes the server in one line.
func (s Server) String() string {
	if s.Embedded() {
		return "miniredis: embedded, not durable"
	}
	keeps := "keeps nothing"
	switch {
	case s.AOF:
		keeps = "AOF"
		if s.Fsync != "" {
			keeps += " with appendfsync " + s.Fsync
		}
	case s.NoConfig:
		keeps = "no AOF, snapshots unknown"
	case s.RDB:
		keeps = "RDB snapshots only"
	}
	if s.Cluster {
		s.Role = "cluster"
	}
	return fmt.Sprintf("%s, %s, %s, maxmemory-policy %s, %d replicas", s.Name(), s.Role, keeps, cmp.Or(s.Eviction, "unknown"), s.Replicas)
}

// Warnings returns one sentence for each setting that puts jobs at risk.
func (s Server) Warnings() []string {
	if s.Embedded() {
		return []string{"the store is embedded and not durable: all jobs are gone when this process ends"}
	}
	var w []string
	switch {
	case s.AOF:
	case s.NoConfig:
		w = append(w, "cannot see whether Redis takes snapshots, since CONFIG is not allowed: a restart of it may lose all jobs; set appendonly yes, on a managed service persistence or replicas")
	case s.RDB:
		w = append(w, "Redis keeps snapshots only: a crash of it loses the jobs since the last one; set appendonly yes")
	default:
		w = append(w, "Redis keeps nothing: a restart of it loses all jobs; set appendonly yes")
	}
	if s.AOF && s.Fsync == "no" {
		w = append(w, "appendfsync is no: a crash of the machine may lose many seconds of jobs; set everysec or always")
	}
	if s.Forgets() {
		w = append(w, "the default user of Redis is not allowed to write, so a restart of Redis may lose all jobs, although they are in its AOF; turn that user off and leave it its rights: ACL SETUSER default off ~* &* +@all")
	}
	if s.Evicts() {
		w = append(w, fmt.Sprintf("maxmemory-policy is %s: Redis throws jobs away when it is full; %s", s.Eviction, setNoEviction))
	}
	if s.Eviction == "" {
		w = append(w, "Redis does not tell its maxmemory-policy; "+CheckEviction)
	}
	if s.EvictsLock() {
		w = append(w, fmt.Sprintf("maxmemory-policy is %s: a full Redis deletes history and the state of workers; %s", s.Eviction, setNoEviction))
	}
	if s.IgnoresReplicas() {
		w = append(w, fmt.Sprintf("Redis %s stores jobs although min-replicas-to-write is not met, and a failover loses them; install %s or newer", s.Version, MinVersion))
	}
	return w
}

// Server reads the version and the settings of the Redis server. The result is valid even if the error is
// jobdata.ErrReadOnly, because the server is a replica, or jobdata.ErrCluster, because it belongs to a cluster but
// was not given as a cluster address. For a cluster, each property has the worst value of any master.
func (c *Store) Server(ctx context.Context) (Server, error) {
	if c.Cluster != nil {
		return worstOfMasters(ctx, c, (*Store).Server, Server.worse)
	}
	info, err := c.Info(ctx)
	if err != nil {
		return Server{}, err
	}
	s := ServerOf(info)
	if s.Engine == "miniredis" {
		return s, nil
	}
	if cmp.Or(info["redis_mode"], info["server_mode"]) == "sentinel" {
		return s, Wrap("ask Redis", "", "", ErrSentinel)
	}
	ctx = sentinel.Unconfirmed(checking(ctx))
	if fsync, err := c.Redis.ConfigGet(ctx, "appendfsync").Result(); err == nil {
		s.Fsync = fsync["appendfsync"]
	}
	save, err := c.Redis.ConfigGet(ctx, "save").Result()
	if value, told := save["save"]; err == nil && told {
		s.RDB = value != ""
	} else {
		s.NoConfig = true
	}
	if s.AOF {
		s.Replay, _ = c.Redis.Do(ctx, "acl", "dryrun", "default", "hset", c.Keys.Of(jobdata.DefaultQueue, "jobs"), "field", "value").Text()
	}
	switch {
	case s.Cluster && !c.isMaster:
		return s, Wrap("ask Redis", "", "", jobdata.ErrCluster)
	case s.Role != "master":
		return s, Wrap("ask Redis", "", "", fmt.Errorf("%w: it is a replica", jobdata.ErrReadOnly))
	}
	return s, nil
}

// HasAnyNodeRun reports whether a node has ever run under this prefix. It looks for keys that producers never
// write: "sessions" exists while a node runs, and "epoch" and "markers" stay after the last node has stopped.
func (c *Store) HasAnyNodeRun(ctx context.Context) (bool, error) {
	found, err := c.Redis.Exists(ctx, c.Keys.List(jobdata.SharedName, []string{"sessions", "epoch", "markers"})...).Result()
	return found > 0, Wrap("ask Redis", "", "", err)
}

// Namespace describes the key prefix and the database, such as "prefix kelpie, database 0". It is for
// messages that say that nothing was found, since a node may use another prefix or database.
func (c *Store) Namespace() string {
	text := "prefix " + c.Keys.Prefix
	if rdb, ok := c.Redis.(interface{ Options() *redis.Options }); ok && c.Cluster == nil {
		text += fmt.Sprint(", database ", rdb.Options().DB)
	}
	return text
}

// Info returns the fields of INFO. For a cluster it returns the fields of the fullest master.
func (c *Store) Info(ctx context.Context) (map[string]string, error) {
	if c.Cluster != nil {
		return worstOfMasters(ctx, c, (*Store).Info, func(a, b map[string]string) map[string]string {
			if ServerOf(b).fullness() > ServerOf(a).fullness() {
				return b
			}
			return a
		})
	}
	text, err := c.Redis.Info(ctx).Result()
	return parseInfo(text), Wrap("ask Redis", "", "", err)
}

func parseInfo(text string) map[string]string {
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if k, v, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[k] = v
		}
	}
	return fields
}

// ServerOf describes a server from the fields of its reply to INFO. A reply without a version comes from miniredis,
// which reports only its clients and statistics.
func ServerOf(f map[string]string) Server {
	s := Server{
		Engine: "redis", Version: f["redis_version"], Role: f["role"], Cluster: f["cluster_enabled"] == "1",
		AOF: f["aof_enabled"] == "1", Eviction: f["maxmemory_policy"], MaxBytes: jobdata.ParseInt(f["maxmemory"]),
		Bytes: jobdata.ParseInt(f["used_memory"]), Replicas: int(jobdata.ParseInt(f["connected_slaves"])), RDB: true,
	}
	if v := f["valkey_version"]; v != "" {
		s.Engine, s.Version = "valkey", v
	}
	if s.Version == "" {
		return Server{Engine: "miniredis"}
	}
	return s
}

// CheckWrites returns ErrFull or ErrReadOnly if Redis refuses writes. It writes nothing.
func (c *Store) CheckWrites(ctx context.Context) error {
	queues, err := c.oneQueuePerMaster(ctx)
	for _, q := range queues {
		if err := c.probeWrite(ctx, q); err != nil {
			return Wrap("ask Redis", "", "", err)
		}
	}
	return Wrap("ask Redis", "", "", err)
}

// MinVersion is the oldest Redis version on which all of Kelpie's guarantees hold. See TooOld
// and IgnoresReplicas for older ones.
const MinVersion = "6.2.7"

// TooOld reports whether the server is older than Redis 6.2, and so lacks commands that Kelpie's scripts use.
func (s Server) TooOld() bool { return s.below(6, 2, 0) }

// IgnoresReplicas reports whether the server is older than Redis 6.2.7. Such a server lets scripts write even if
// it has fewer replicas than min-replicas-to-write requires, so a failover can lose jobs.
func (s Server) IgnoresReplicas() bool { return s.below(6, 2, 7) }

// below reports whether the server is a Redis whose version is lower than want, which is major, minor and patch. It
// returns false for Valkey, because every Valkey is newer than the versions that matter here.
func (s Server) below(want ...int) bool {
	if s.Engine != "redis" {
		return false
	}
	have := make([]int, 3)
	if n, _ := fmt.Sscanf(s.Version, "%d.%d.%d", &have[0], &have[1], &have[2]); n < 2 {
		return false
	}
	return slices.Compare(have, want) < 0
}
