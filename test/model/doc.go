// Package model holds five Promela models of the protocol and the searches that
// spin makes in them; there is no Go in it but the test that keeps them in step
// with the code.
//
//	claims.pml  the nodes' side: sessions, turns, long polls, claims, settlements, condemn,
//	            reclaim, audit, epochs, reconciliation, a rollback of Redis
//	calls.pml   the clients' side: senders and turns, kept outcomes, ages, chosen
//	            ids, unique keys, cancel, revive, purge, promotion
//	leases.pml  durable leases of pull workers. Their node ends, and each sweeper takes
//	            them over. Redis may be away
//	failover.pml  when a reply is confirmed, while Sentinels may promote either replica
//	boot.pml    which of three machines may become the master after a power cut
//
// Each script is one step, since Redis runs one at a time. Commands and replies
// get lost, late or copied, nodes and clients crash and pause at any step, the
// lock ends at any time. The models have no clock: any delay is possible.
//
// "make model" makes all searches of the file searches: with all protections on
// a search must end without a violation, with one of them off spin must find a
// history that goes wrong. "sh test/model/search.sh off-TURN" makes one, and
// SHOW=1 prints the steps of its counter-example.
//
// TestEachProtectionIsInTheCode says where each protection stands in the code
// and fails when that text changes: then read the model again.
//
// # Not promised
//
// Two nodes, two jobs, two clients and a few faults: a bug that needs more
// is not found here. Schedules, bytes, batches, limits and Redis's memory
// are not modelled; the tests of package queue and the chaos runs have them.
package model
