// Package redisserver finds, starts, breaks and ends a redis-server or
// valkey-server. Everything in this repository that needs a Redis of its own
// starts it here: the chaos runs, the benchmarks, "kelpie dev" and, through
// redistest, the tests.
//
// Start starts one server with an AOF. StartSentinel starts a master with two
// replicas and three Sentinels that watch them. All of them are processes of a
// process.Group. They listen on free ports of one address and keep their files in
// the group's folder. The group ends them, also when the program is killed.
//
// # Faults
//
//   - Kill and Restart: the process dies by kill -9 and comes back on the same
//     address with its AOF. With fsync always and no, every acknowledged write is
//     still there, because Redis writes to the file before it replies and the
//     machine did not crash. With everysec Redis delays writes for up to 2 s while
//     a sync is slow, replies anyway, and the kill loses them.
//   - Pause: SIGSTOP. The kernel still accepts connections, but nothing answers.
//   - Full: it uses 150 % of maxmemory under noeviction, so Redis refuses every command
//     that needs memory.
//   - Disk: the process may not make its files longer (RLIMIT_FSIZE, set from
//     outside). Redis treats the error like that of a full disk. With fsync
//     everysec it refuses all writes (MISCONF) and tries again each second. With
//     always it exits at once. This needs no mount and no special rights, and
//     exists on Linux only.
//   - Busy: one script holds the server. After 100 ms other clients get BUSY.
//   - Snapshot and Rollback: an older copy of the AOF is restored after a kill -9.
//     A lost disk write, a restored backup and a failover to a replica that lags
//     look the same.
//   - Failover: kill -9 of the master of a Sentinel set.
//
// # Not promised
//
// A server cannot restart if another program took its port while it was down. The
// error says so.
package redisserver
