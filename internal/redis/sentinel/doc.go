// Package sentinel connects to a Redis master behind Sentinels. Replication and election stay with
// Redis and Sentinel. This package follows the master, confirms replies, and inspects the reserve.
//
// # Following the master
//
// While a process has a connection to the master, it asks each Sentinel every 500 ms. The master is
// the server that most of them name. When that changes, all connections to the old one are closed.
// Each Sentinel has its own goroutine, so a silent one delays no dial.
//
// # Confirmed replies
//
// If the name of the master ends in -confirmed, there must be three servers and three Sentinels. A
// caller then gets a reply only if the next master will have all that the reply has seen. Each
// command or pipeline is followed, on the same connection, by
//
//	PUBLISH kelpie ""
//	WAIT 2 100
//	WAIT 1 1500
//
// PUBLISH makes WAIT cover reads too: a read may have seen a write that only the master has. It
// reaches the replicas, works on a full Redis, and writes nothing to disk.
//
//   - If two replicas answer, the reply is confirmed.
//   - If one answers, the Sentinels may just be promoting the other. So they are asked after the
//     reply, every time. See verdictOf.
//   - Otherwise the reply counts as lost, as if the connection had broken. The command may have
//     been applied.
//
// Simpler rules lose writes: test/model/failover.pml has four of them.
//
// Two things make it quick. Concurrent calls of a client share one pipeline (share.go). And WAIT 2
// is left out while the second replica is missing, or slower than the Sentinels (second.go).
//
// # Not promised
//
// This is no consensus. A confirmed write can be lost if failures overlap, or if an operator sends
// SENTINEL FAILOVER while a replica lags. The servers must also start by the rules of
// internal/machine. Transactions are not confirmed, since WAIT does not wait inside MULTI.
package sentinel
