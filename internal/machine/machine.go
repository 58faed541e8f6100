// Package machine runs Redis and a Sentinel on each of three machines, and looks after them.
// Replication and election stay with Redis and Sentinel. The script kelpie-redis forwards to Run.
//
// # Boot
//
// Sentinel alone can lose all data when machines boot, so a server starts by these rules:
//
//  1. With data, it keeps the role that the Sentinels have written into its redis.conf.
//  2. Without data, it waits until both other Sentinels name the same other machine, and follows
//     that. The replicas would copy an empty master.
//  3. It cannot be elected until it has caught up with a master. A restarted Redis has forgotten
//     how much it had replicated, so the Sentinels might choose the older of two copies.
//  4. A former master first asks two Sentinels whether it has been replaced, and then starts as a
//     replica. Rule 3 cannot protect a master: it shows no priority, so it can always be elected.
//  5. A former master compares its files with those of both replicas. If they are damaged or have
//     lost writes, it stands back, and the replica with the newest copy may be elected. See judge.
//
// test/model/boot.pml shows what is lost without each of them.
//
// # The keeper
//
// The keeper watches its machine, reports facts, and heals by stopping its own Redis or Sentinel.
// Their units start them again, by the rules above. It is not their parent, so its death stops
// nothing. Its decisions are the pure functions of decide.go.
//
// A master is switched by stopping it. Ways that keep it running lose writes, or leave them
// refused if the switcher dies: CLIENT PAUSE, min-replicas-to-write, and Redis's own FAILOVER.
//
// A keeper posts its facts as the name of its connection to each Sentinel. That needs no port, disk,
// master or further right, and the facts vanish with the keeper. For other programs it writes the
// facts of all three machines to a file, and into Redis.
//
// # Logins
//
// A machine with the file "secure" uses TLS, and logs in to the others as the user peer. Without
// it, all is plain, and the user is admin. A replacement changes both passwords, and so shuts the
// old machine out: see replaced.go.
//
// # Not promised
//
// Rule 5 waits 60 s for the replicas. Then a master with readable files serves, unless an answer
// has shown that it is behind. A master that is resumed from a snapshot of its machine passes no rule.
package machine

import "embed"

// Files are the settings that a new machine begins with.
//
//go:embed redis.conf sentinel.conf sentinel.acl
var Files embed.FS
