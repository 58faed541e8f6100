// Package sweeper does the background work of a cluster: it promotes due jobs,
// detects dead nodes, returns their jobs to the queues, and cleans up.
//
// Every node runs one Sweeper. An election (package lock) picks the one that
// works, "the sweeper". The others are candidates: they only watch it.
//
//	s, err := sweeper.New(options)
//	err = s.Run(ctx) // blocks until ctx ends
//
// All state is in Redis, and each change is one script that checks it again. So a
// Sweeper can be killed between any two calls.
//
// # Dead nodes
//
// Each node has a session with a heartbeat in Redis. Watch measures how long this
// process has seen a heartbeat unchanged. It uses only the monotonic clock of this
// process, and only time in which Redis answered: a gap of 1 s restarts all
// measurements, so an outage of Redis never marks nodes dead. A session is dead
//
//   - after Options.Silence, if a Witness confirms it (a second failure detector,
//     for example a refused TCP connection),
//   - after Options.Lease, without a witness, or
//   - when its silences between the gaps, each of at least 1 s, add up to three leases.
//
// The sweeper checks all sessions, a candidate only that of the sweeper. The script
// marks a session dead only if its heartbeat is still the silent one. If it held the
// lock, the lock is deleted too, so a candidate can take over at once.
//
// # Loops of a term
//
// While a node is the sweeper, these loops run independently:
//
//   - promote moves due jobs to waiting, in bounded batches, one queue after the
//     other. Between them it sleeps until the next due time, to within 0.1 ms.
//   - awaitPokes waits for a message from Redis that a queue has an earlier due time.
//     Such a message can get lost, so promote also checks each queue every 10 s.
//   - fire starts the jobs of schedules, and sleeps until the next tick.
//     Beside it, checkSchedules counts those that need an operator.
//   - recover returns the jobs of dead sessions. It first marks a session as gone in
//     each queue, so that it cannot claim more, and then moves its jobs in batches.
//     Queues that the session has used come first. Jobs that Options.TakeOver takes
//     stay active under their tokens.
//   - audit checks each queue every 10 s (10 queues at a time, 5 a second): it looks
//     for jobs of unknown sessions, repairs inconsistent entries, and deletes jobs
//     whose retention is over.
//   - fold adds the counters of each finished minute to the history.
//
// An error never ends a loop: it is logged, with a limit on the number of lines, and
// the step is retried within a second (a fold within a minute).
//
// Each term has an epoch, and each queue keeps the highest one that it has seen. A
// call with a lower epoch is refused. Then the sweeper makes a new epoch if it still
// owns the lock, and resigns if it does not.
//
// # Not promised
//
// That only one Sweeper works at a time. Two are harmless, because the scripts check
// every step.
//
// Exact due times in a new queue: for its first two seconds, if no node serves it,
// jobs may be promoted up to two seconds late. In the first 1.2 s of a term they may
// be 0.2 s late, since the previous sweeper can still receive messages.
package sweeper
