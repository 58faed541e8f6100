// Package machine runs and monitors Redis and a Sentinel on each of three machines. Redis and Sentinel
// themselves do the replication and the elections. The script kelpie-redis passes its arguments to Run.
//
// # Boot
//
// Sentinel alone can lose all data when machines boot, so a server starts by these rules:
//
//  1. With data, it keeps the role that the Sentinels have written into its redis.conf.
//  2. Without data, it waits until both other Sentinels name the same other machine as the master, and becomes
//     a replica of it. If it started as an empty master, the replicas would copy it and lose their data.
//  3. It cannot be elected until it has caught up with a master: its replica-priority is 0 until then. A
//     restarted Redis has forgotten how much it had replicated, so the Sentinels might choose the older of
//     two copies.
//  4. A former master first asks two Sentinels whether another master has replaced it. If so, it starts as a
//     replica. Rule 3 cannot protect a master: it reports no priority, so it can always be elected.
//  5. A former master compares its files with those of both replicas. If its files are damaged or have lost
//     writes, it does not start, and the replica with the newest copy may be elected. See the function judge.
//  6. A missing or damaged file grants nothing. Without a whole redis.conf, or if the Sentinels name a
//     replica as the master, it takes its role from two Sentinels. Rules 4 and 5 then apply as usual.
//
// Only the first start of a new master skips rules 4 and 5: see firststart.go. test/model/boot.pml shows
// what is lost without each of the first five rules, and damage_test.go tries all damage.
//
// # The keeper
//
// The keeper watches its machine and reports its health, as health.Facts. It repairs faults by stopping its
// own Redis or Sentinel. Their systemd units start them again, by the rules above. The keeper is not their
// parent process, so they keep running if it dies. Its decisions are the pure functions of decide.go.
//
// It also keeps a slow replica from falling ever further behind (catchup.go), and deletes older backups
// if Redis needs their room (backups.go). It reports a node that keeps crashing (nodeunit.go), and sends
// a notification when no node is left to send one (nonode.go).
//
// To move the master to another machine, the keeper stops it. The ways that keep it running lose writes, or
// leave it refusing writes if the program that switches dies: CLIENT PAUSE, min-replicas-to-write, and Redis's
// own FAILOVER.
//
// A keeper publishes its facts as the client name of its connection to each Sentinel. That needs no port, disk,
// master or further ACL permission, and the facts vanish with the keeper. For other programs it writes the
// facts of all three machines to a file, and into Redis.
//
// # Logins
//
// A machine with the file "secure" uses TLS, and logs in to the others as the Redis user "peer". Without that
// file, connections are not encrypted, and the user is "admin". Replacing a machine changes both passwords, and
// so locks the old machine out: see replaced.go.
//
// # Not promised
//
// Rule 5 waits 60 s for the replicas, or 10 minutes while a replica's keeper is still reading its files. Then a
// master with readable files serves, unless an answer has shown that it is behind. If a master is resumed from
// a snapshot of its running machine, Redis does not restart, so none of the rules applies.
package machine

import "embed"

// Files holds the initial configuration files of a new machine.
//
//go:embed redis.conf sentinel.conf sentinel.acl
var Files embed.FS
