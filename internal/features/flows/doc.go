// Package flows stores flows and runs them. Package queue/flow is its public API, and package
// flowrules makes its decisions.
//
// Each flow has a record in Redis, which says which jobs should be in the queues. The sweeper changes the
// queues to match it. A job is enqueued only when its step starts, so queues need no new state and a flow
// can span shards.
//
// # Terms
//
// A pass is one unit of the sweeper's work on one flow. In a pass, the sweeper compares some jobs of the flow
// with their queues, records the jobs that have ended, and starts the steps that are ready.
//
// A scan checks all unfinished jobs of a flow against their queues. Each pass checks at most one page of the
// scan, which is 500 jobs, so the scan of a large flow takes several passes. In identifiers, keys and states, an
// unfinished job is called "open".
//
// A job is unsent until a pass has taken it to be enqueued. It is missing if its queue does not have it, for
// example because that enqueue failed.
//
// A round is the period from one retry of a flow to the next. The time of that retry identifies the round,
// and is 0 before the first retry. A job that failed in an earlier round counts as unfinished again.
//
// A look is a call of flowlook.lua, which asks a queue for the state of some jobs. A save is a call of
// flowsave.lua, which writes the decisions of a pass to its record. A hint is the id of a job that may have
// ended. Queues announce the ends of jobs in Redis streams, and the sweeper reads hints from there.
//
// # Keys
//
// All keys have the hash tag {:flows}. A uid is random, and new for each start of a flow. A number
// identifies a job within its flow: see flowrules.Number. Most jobs have their index in their id. A job that a
// handler has added has a hash instead, because its index can differ after a failover.
//
//	ids HASH              id -> uid
//	all, running, completed, failed, cancelled ZSET   uids, in the order of their start
//	failing ZSET          the same for the running flows that have a failed job
//	outdated ZSET         the same for the completed flows that have an outdated step
//	due ZSET              uid -> time of its next pass or of its deletion
//	poke LIST             wakes the sweeper
//	queues SET            the queues of all flows
//	meta HASH             counts the starts
//	copies ZSET           a queue and ids of its jobs -> the time at which a flow recorded their results
//	lag STRING            for how many ms the calls of a flow to its queues have failed
//	<uid>:record HASH     id, plan, status, state, order, revision, and clients' requests (flowmark.lua)
//	<uid>:entries HASH    number -> o (open) or c (completed), the hash of an added job, a newline, and
//	                      the payload (o) or result (c)
//	<uid>:open ZSET       the hash or number of each job that has not completed, scored by number
//	<uid>:errors HASH     number -> round and error of the last failure
//	<uid>:failures ZSET   the numbers of the jobs that have failed in this round
//
// The id of a job is flow:<uid>:<step>:<index or hash>.
//
// # A pass
//
//  1. Read the record and some jobs: new ones, those with a hint, and a page of the scan.
//  2. Ask their queues with flowlook.lua.
//  3. Decide, and start the steps that are ready.
//  4. Save with flowsave.lua, if the revision is still the same.
//  5. Enqueue the missing jobs, or cancel the unfinished jobs of a cancelled flow.
//
// If a step starts in 3, the pass usually treats its jobs as missing without a look, and enqueues them in 5
// (start.go). So each step of a chain needs one pass and four calls to Redis, of which two write. Passes of
// different flows run concurrently (dispatcher.go), and the passes of small flows share their calls (share.go). The
// sweeper keeps copies of small jobs in memory, so most passes of such flows read only the record (recall.go).
//
// Any part of a pass may fail or be repeated, and two sweepers may work at once. These rules make that safe:
//
//   - A save comes before each enqueue, even if nothing has changed. It proves that the record was still
//     current after the look, so a job that the look found missing really must be enqueued.
//   - Each call in 5 carries a timestamp, called its age. The pass reads it from the queue's clock before the
//     save, usually in the look. Redis refuses the call once that timestamp is 5 minutes old.
//   - Jobs stay in their queues until the flow is deleted, at least 10 minutes after its end. So a
//     late or repeated enqueue finds the id taken.
//   - A cancel reserves the id of each missing job, because a sweeper that has not seen the cancel may still
//     enqueue that job. A cancelled flow ends only after a complete scan, so that no id is left out.
//   - Hints can be lost. The scan and the watch (see Sleep below) find the end of every job without them.
//   - With Sentinels, all calls are confirmed, except the reads of hints, the search for due flows and the reads of
//     the watch. A look can change jobs, so it must not rely on a record that a failover can undo.
//   - A completion is recorded for ever, in one save with its result and the jobs that it added.
//
// If the Redis of a queue loses writes, its jobs can run again. The first recorded completion counts.
// If the Redis of the flows loses writes, the sweeper reads the ends of the jobs again, and no job repeats. A
// start, retry or cancel can be lost. If the start of a step is lost, the jobs that it has already enqueued
// can block a group: see orphans.go.
//
// # Outdated steps
//
// A step is outdated if a step before it has run again since its start. That can only happen to a step that
// started after a failure, so such a step keeps the payloads of its completed jobs, in the key entries. To
// run the step again, passes remove its old jobs from their queue and give them new ids. They drop the jobs that
// a handler will add again (rerun.go). The step has the state `blocked` meanwhile.
//
// # Undo steps
//
// An undo step has "when: failed", or needs the completion of another undo step. Its work is the steps before
// the one with "when: failed". A retry of the flow defers a failed undo step: the step runs again only if its
// work fails again (undo.go in package flowrules). Passes cancel the step's jobs in their queue, and mark them
// as deferred in the key errors (undo.go). The scan pauses meanwhile, so the failed work does not run again
// while an undo job is active.
//
// A retry of dead jobs handles the jobs of undo steps last, and checks their flow before it revives one
// (flowretry.go in package bulkstore). It locks the flow meanwhile (flowlock.go).
//
// # Sleep
//
// A flow sleeps while it only waits for its jobs: it gets no scan for up to 12 hours (sleep.go). The end of a job or
// a request of a user gives the flow its next pass. An end may go unannounced, so the watch checks every minute, for
// many flows at once, that one job of each running step is still unfinished (watch.go). It also does so at the start
// of a sweeper's term and after a failover. A call that fails makes the flow scan at once.
//
// # Failed flows
//
// A failed flow stays until a user retries or removes it, unless it has a retention of its own. Its scans end about
// an hour after the failure, and its time in the key due is then flowrules.Never or its expiry, so that it costs
// the sweeper nothing.
//
// # Strict groups
//
// Suppose that a step has 5 jobs in a strict group, and the second is dead. The last three wait behind the dead
// job. The flow counts them as failed (the field Held), so that it can start its steps with "when: failed".
//
// These three jobs must then not start without the flow's knowledge. So if a look finds a dead job of the flow
// at the head of a strict group, it marks that group as stopped by the flow (flowlook.lua). The group then stays
// blocked even if the dead job is removed. A scan follows each change in such a group. The scan counts the waiting
// jobs as failed, counts them as unfinished again after a retry, cancels them after a removal, or lets the job of
// a step with "when: failed" or "when: ended" overtake the dead job.
//
// Flow.Skip only adds a mark to the error of a job. The next look removes the dead job, and the save counts it
// as skipped.
//
// # Memory
//
// A queue deletes a large result soon after the flow has recorded it (copies.go). If a failover loses that
// save after the deletion, the job counts as failed.
//
// A full Redis refuses the start of a flow, but a running flow continues. After the first refused enqueue,
// passes bypass the memory limit while the flow has fewer than 100 unfinished jobs in its queues (full.go). To
// know that number, the record counts the jobs that passes have taken to enqueue, and the scan counts how many of
// them are missing from their queues.
package flows
