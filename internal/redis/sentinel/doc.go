// Package sentinel connects to a Redis master behind Sentinels, the processes that promote a replica when the
// master fails. Replication and the election are left to Redis and Sentinel. This package follows the master
// through failovers, and confirms replies so that a failover does not undo them. It also inspects the reserve: the
// replicas and Sentinels that the next failover needs.
//
// # Following the master
//
// While a process has a connection to the master, it asks each Sentinel every 500 ms. The master is the server that
// most Sentinels name. When that changes, all connections to the old master are closed. Each Sentinel is asked by
// its own goroutine, so a silent Sentinel delays no connection.
//
// # Confirmed replies
//
// If the name of the master ends in -confirmed, there must be three servers and three Sentinels. A caller then gets
// a reply only if the next master is certain to have all data that the command has read or written. With a few
// exceptions (confirm.go), each command or pipeline is followed, on the same connection, by
//
//	PUBLISH kelpie ""
//	WAIT 2 100
//	WAIT 1 1500
//
// WAIT covers only the writes of its own connection, but a read may have seen a write that only the master has.
// PUBLISH counts as a write, so WAIT then covers the reads too. PUBLISH was chosen because it reaches the replicas,
// works on a full Redis, and writes nothing to disk.
//
//   - If two replicas acknowledge, the reply is confirmed.
//   - If only one does, the Sentinels may just be promoting the other replica. So they are asked after the reply,
//     every time. See verdictOf.
//   - Otherwise the reply counts as lost, as if the connection had broken. The command may have been applied.
//
// Simpler rules lose writes: the model test/model/failover.pml shows that for four of them.
//
// Two things make confirmation quick. Concurrent calls of a client share one pipeline (share.go). And WAIT 2 is
// left out while the second replica is missing, or slower than the Sentinels (second.go).
//
// # Not promised
//
// This is not a consensus protocol. A confirmed write can be lost if failures overlap, or if an operator sends
// SENTINEL FAILOVER while a replica lags. The servers must also start by the rules of internal/machine.
// Transactions are not confirmed, because WAIT does not wait inside MULTI.
package sentinel
