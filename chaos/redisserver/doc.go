// Package redisserver finds, starts, breaks and stops a redis-server or valkey-server. It serves the programs of this
// repository that need a Redis of their own: the chaos runs, the benchmarks, "kelpie dev" and, through package
// redistest, the tests.
//
// Start starts one server with an append-only file (AOF). StartSentinel starts a master with two replicas, and
// three Sentinels that watch them. StartCluster starts a Redis Cluster. All these processes belong to a
// process.Group. They listen on free ports of one address, and keep their files in the group's folder. The group
// ends them, even if the program is killed.
//
// # Faults
//
// Tests use these methods to break a server on purpose:
//
//   - Kill and Restart: the process dies by kill -9, and comes back on the same address with its AOF. With fsync
//     "always" and "no", every acknowledged write is still there, because Redis writes to the file before it
//     replies and the machine has not crashed. With "everysec", Redis delays writes for up to 2 s while a sync is
//     slow. It replies anyway, and the kill loses those writes.
//   - Pause: the process gets SIGSTOP. The kernel still accepts connections, but nothing answers.
//   - Full: maxmemory is lowered until Redis uses 150 % of it. Under the policy noeviction, Redis then refuses
//     every command that needs memory.
//   - Disk: the process may not make its files longer (RLIMIT_FSIZE, set from outside). Redis treats that error
//     like a full disk. With fsync "everysec" it refuses all writes (MISCONF), and tries again each second. With
//     "always" it exits at once. This needs no mount and no special rights, but works only on Linux.
//   - Busy: an endless script occupies the server. After 100 ms, other clients get the error BUSY.
//   - Snapshot and Rollback: an older copy of the AOF is restored after a kill -9. To a client, that looks the same
//     as a lost disk write, a restored backup, or a failover to a replica that lags.
//   - Failover: the master behind the Sentinels dies by kill -9.
//
// # Limits
//
// A server cannot restart if another program has taken its port while it was down. The error says so.
package redisserver
