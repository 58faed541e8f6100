// Package flows stores flows and runs them. Package queue/flow is its public part, and package
// rules makes its decisions.
//
// The record of a flow says what should be in the queues, and the sweeper makes it so. A job is
// enqueued only when its step starts, so queues need no new state and a flow can span shards.
//
// # Keys
//
// All keys have the hash tag {:flows}. A uid is random, and new for each start. A number names a
// job: see flowrules.Number.
//
//	ids HASH              id -> uid
//	all, running, completed, failed, cancelled ZSET   uids, in the order of their start
//	failing ZSET          the same for the running flows that have a failed job
//	outdated ZSET         the same for the completed flows that have an outdated step
//	due ZSET              uid -> time of its next pass or of its deletion
//	poke LIST             wakes the sweeper
//	queues SET            the queues of all flows
//	meta HASH             counts the starts
//	copies ZSET           a queue and ids of its jobs -> when a flow has recorded their results
//	lag STRING            for how many ms the calls of a flow to its queues have failed
//	<uid>:record HASH     id, plan, status, state, order and revision; the marks of flowmark.lua
//	<uid>:entries HASH    number -> o or c, the hash of an added job, a newline, and the payload (o) or result (c)
//	<uid>:open ZSET       the hash or number of each job that has not completed, scored by number
//	<uid>:errors HASH     number -> round and error of the last failure
//	<uid>:failures ZSET   the numbers of the jobs that have failed in this round
//
// The id of a job is flow:<uid>:<step>:<index or hash>.
//
// # A pass
//
//  1. Read the record, and some jobs: new ones, those whose end was announced, and a page of the scan.
//  2. Ask their queues with flowlook.lua.
//  3. Decide, and start the steps that are ready.
//  4. Save with flowsave.lua, if the revision is still the same.
//  5. Enqueue the missing jobs, or cancel the open ones.
//
// The jobs of a step that starts in 3 usually count as missing at once (start.go). So a step of a chain
// needs one pass and four calls, of which two write. Passes of different flows run side by side
// (dispatcher.go).
//
// Any step may fail or be repeated, and two sweepers may work at once. These rules make that safe:
//
//   - A save comes before each enqueue, also if nothing has changed. It proves that the record
//     was current after the look.
//   - Each call of step 5 has as its age a time of its queue from before the save, usually that of the
//     look. Redis refuses it 5 minutes later.
//   - Jobs stay in their queues until the flow is deleted, at least 10 minutes after its end. So a
//     late or repeated enqueue finds the id taken.
//   - A cancel reserves the id of each missing job, and the flow ends only after a complete scan.
//   - The streams of ends are only hints. The scan finds every end.
//   - Behind Sentinels only those hints and the search for due flows go unconfirmed. A look can change
//     jobs, so it must not rest on a record that a failover can undo.
//   - A completion is recorded for ever, in one save with its result and the jobs that it added.
//
// If the Redis of a queue loses writes, its jobs can run again. The first recorded completion counts.
// If the Redis of the flows loses writes, the ends are read again and no job repeats. A start,
// retry or cancel can be lost. Jobs from the lost start of a step can block a group: see orphans.go.
//
// # Outdated steps
//
// A step that has started after a failure keeps the payloads of its completed jobs, in entries. To run
// it again, passes remove its old jobs from their queue, give them new ids and drop those that will be
// added again (rerun.go). It is blocked meanwhile.
//
// # Undo steps
//
// A retry defers a failed undo step (rules/undo.go). Passes cancel its jobs in their queue and mark them
// in errors (undo.go). They make no scan meanwhile, so the failed work waits for an active undo job. A
// retry of dead jobs leaves those of undo steps for its end, and asks their flow before it revives one
// (flowretry.go in package store). It locks the flow meanwhile (flowlock.go).
//
// # Sleep
//
// A flow whose open jobs are all delayed gets no scan until the first is due, or for 12 hours. The
// end of a job or a request of a user wakes it. In case that an end is not announced, the sweeper
// checks in bulk that one job of each step is still delayed (sleep.go).
//
// # Strict groups
//
// A look that finds a dead head of the flow stops its group (flowlook.lua). The group then stays blocked
// also if that job is removed, so a job that the flow has saved as held cannot start behind its back. Each
// change in such a group is followed by a scan, which holds, frees or cancels the jobs, or lets one pass.
// A skip only marks the error of a job. The next look removes the dead job, and the save counts it.
//
// # Memory
//
// A queue deletes a large result soon after the flow has recorded it (copies.go). If the flow loses
// that save even later, the job counts as failed.
//
// A full Redis refuses the start of a flow. A flow that runs goes on: after the first refused enqueue,
// passes force jobs in while the flow has fewer than 100 in its queues (full.go). The record counts
// the jobs that passes have taken, and the scan counts those of them that are missing.
package flows
