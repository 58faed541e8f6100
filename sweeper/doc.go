// Package sweeper does the background work of a cluster: it promotes due jobs,
// detects dead nodes, returns their jobs to the queues, and cleans up.
//
// Every node runs one Sweeper. An election (package lock) picks the one that does the work, which is called "the
// sweeper". Its time in that role is a term. The others are candidates, which only watch the sweeper.
//
//	s, err := sweeper.New(options)
//	err = s.Run(ctx) // blocks until ctx ends
//
// All state is in Redis, and each change is one script that checks its own conditions again. So a Sweeper can be
// killed between any two calls.
//
// # Dead nodes
//
// Each node has a session with a heartbeat in Redis. Watch measures how long this process has seen a heartbeat
// unchanged. It uses only the monotonic clock of this process, and counts only time in which Redis has answered. A
// gap of 1 s without an answer restarts all measurements, so an outage of Redis never marks nodes dead. A session
// is dead
//
//   - after Options.Silence, if a Witness confirms it (a second failure detector,
//     for example a refused TCP connection),
//   - after Options.Lease, without a witness, or
//   - when its silences between the gaps, each of at least 1 s, add up to three leases.
//
// The sweeper checks all sessions, and a candidate checks only the sweeper's session. The script marks a session
// dead only if it has sent no heartbeat since the check. If that session held the lock, the script deletes the lock
// too, so that a candidate can take over at once.
//
// # Loops of a term
//
// While a node is the sweeper, these loops run independently:
//
//   - promote moves due jobs to waiting, in bounded batches, one queue after the other. Then it sleeps until the
//     next due time, to within 0.1 ms.
//   - awaitPokes waits for a poke: a message from Redis that a queue has an earlier due time. A poke can get lost,
//     so promote also checks each queue every 10 s.
//   - fire starts the jobs of schedules, and sleeps until the next tick. Beside it, checkSchedules counts the
//     schedules that need an operator.
//   - recover returns the jobs of dead sessions. It first marks a session as gone in each queue, so that the
//     session cannot claim more, and then moves its jobs in batches. The queues that the session has used come
//     first. Jobs that Options.TakeOver takes stay active under their tokens.
//   - audit checks each queue every 10 s (10 queues at a time, 5 a second). It looks for jobs of unknown sessions,
//     repairs inconsistent entries, and deletes jobs whose retention is over.
//   - fold adds the counters of each finished minute to the history.
//   - runFlows advances the flows, once a flow has been started.
//
// An error never ends a loop. The error is logged, with a limit on the number of lines, and the step is retried.
// Promotions and recoveries are retried within a second, and less urgent steps, such as a fold, at their next turn.
//
// Each term has an epoch, a number that rises with each election. Each queue keeps the highest epoch that it has
// seen, and refuses a call with a lower one. After such a refusal, the sweeper makes a new epoch if it still owns
// the lock, and resigns if it does not.
//
// # Not promised
//
// For a moment, two Sweepers can work at the same time. That is harmless, because the scripts check every step.
//
// Due times are not exact in two cases. In the first two seconds of a new queue that no node serves, jobs may be
// promoted up to two seconds late. In the first 1.2 s of a term they may be 0.2 s late, because the previous
// sweeper can still receive the pokes.
package sweeper
