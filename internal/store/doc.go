// Package store is the protocol between nodes, clients and Redis. Its API may change with
// any release; programs use package queue.
//
//	             ┌──────────── promote ────────────┐
//	enqueue ─▶ delayed                             ▼
//	   └───────────────────────────────────────▶ waiting ─ exchange ─▶ active ─ exchange ─▶ completed
//	                ▲  ▲                           ▲                     │ │ │
//	                │  └── failed, snoozed ────────┼─────────────────────┘ │ └─▶ dead ─ revive ─▶ waiting
//	           reschedule                          └─ released, stalled ───┘
//
// Each arrow is one script in lua/, one atomic step of Redis. A script reads and checks
// everything before its first write, since Redis does not roll back. A script decides which change of
// state to make, and calls the function for that change in lua/transitions.lua. That function adds
// the job to its new place before it removes it from the old one.
//
// The header of a script lists its KEYS, its arguments (ARGV) and its possible replies (REPLY),
// says what a repeated call returns (AGAIN), and gives the reasons for its form (WHY).
//
// # Packages below this one
//
// This package contains the connection, all scripts, and the calls that the life of a job needs. Calls
// that serve only one feature are in packages below it, such as historystore, schedulestore and
// bulkstore. Each imports this package and none of the others. To use one, wrap a
// Store, as in historystore.Of(st).History(ctx, ...). Package sender sends the commands of a
// client, and repeats them safely. Package callopts has the options with which
// Kelpie's own packages change a call of queue.Client.
//
// # Terms
//
// docs/glossary.md explains the words that users meet. This package also uses these:
//
//   - A place is one of the Redis keys that hold the ids of a queue's jobs, such as delayed or dead.
//   - The body of a job is its header, one line with its kind and options, and then its payload.
//   - A chosen id is a job id that the caller supplied.
//   - To claim a job is to take it from the waiting jobs for one attempt. To settle it is to report
//     the result. To revive a dead job is to retry it.
//   - The exchange is the script that settles and claims jobs in one call: see Session.Fetch.
//   - A token names one attempt, and proves that a session holds the job.
//   - A turn is the sequence number of a command.
//   - An epoch is a number that rises with each election of a sweeper. A queue refuses a sweeper
//     whose epoch is lower than one that it has seen.
//   - The shared keys belong to the whole namespace instead of one queue. Each queue and the shared
//     keys have a hash named meta for settings and counters.
//   - A full Redis is one that has reached maxmemory. It refuses a script only at its first write.
//     An opener is a first write that Redis always allows: a delete that finds nothing.
//   - A marker is a rising number that a node keeps on each master. If the node finds a lower one,
//     Redis has lost data: see Marker.
//   - A taker is a node or a pull worker. A miss is an attempt that counts against its taker: an
//     error, a discard, a timeout or a crash. See package blame.
//
// # Writing a script
//
//   - A script gets a variable for each key of its header, and the functions that it uses from
//     prelude.lua, header.lua, transitions.lua, plan.lua, lanes.lua, values.lua, blocks.lua and notes.lua.
//     Lua creates these functions on every call. If a block names some after "-- Define here:",
//     they are created only when that block runs.
//   - Give letters and numbers a name, outside of any block: local VERB_DEAD = 'D'. A name in
//     capitals with an underscore is replaced by its value when the script is loaded.
//   - Lua allows 200 local variables in a function. A test keeps 30 of them free in the exchange.
//   - Some tests plant a bug by replacing a line of a script, which they quote. After a change of such
//     a line, the tests of queue, node, chaos/selftest and test/model fail until the quote is updated.
//
// # Claims and sequence numbers
//
// A claim gives a job a token, "<fence> <session>". The fence rises with every claim of the
// queue. A result must carry the whole token, so a node that lost its job cannot change it any
// more. A session that was declared dead is marked gone in a queue before its jobs move, and
// claims nothing after that.
//
// Each client and session is a sender and numbers its commands to a queue. Redis refuses a
// number that is not higher than the last one, so a late or copied command does nothing. A
// session may have two requests of a queue in flight. If they arrive out of order, Redis
// refuses the older one and records in the hash holders that it was never applied (ErrOvertaken).
// A long poll (Session.Poll) has a number far above those of the other requests, and Redis does
// not store it. When a session gives up a poll, its later requests continue above that number.
//
// If a client gets no reply, it repeats the command with the same number and content. It then gets
// the outcomes of the first call, which Redis keeps for 20 minutes. A command carries the Redis
// time of the reply before it, and does nothing when that is more than 5 minutes old. So a command
// is never applied twice, even if a copy arrives late or the client was suspended.
//
// Only Redis's clock counts. Nodes send durations, and the scripts add them to Redis's time.
//
// # Administration
//
// Cancel and remove decide in one step where the job is, so no claim comes in between. An
// active job gets a mark: whatever ends the attempt ends the job as cancelled. A removed job
// loses its token, so a late result is stale. An id that a caller chose keeps its header in
// completed or cancelled until 10 minutes after the end or the removal, and cannot be enqueued
// again before.
//
// An edit changes a job within its queue. A transfer takes it to another queue: see transfer.go.
//
// A bulk operation reads one place in steps that are bounded by count and bytes. Each step starts
// after the last id seen. After a stop or a lost reply the next call continues with what is left.
//
// A claim reads the pause and the limit of a queue in its own step, so the claim in flight
// when Pause returns is the last one.
//
// Only an enqueue registers a queue, and nodes register what they serve. RemoveQueue marks an
// empty queue as retired, takes it out of the registry and checks the mark again. An enqueue
// that finds the mark stores nothing; its client registers the queue, removes the mark
// (restore) and sends the jobs again. So a queue with jobs is always registered in the end.
//
// # Layout
//
// Two hashes hold all bodies (jobs) and their failures (tries); the other places are indexes of
// ids. A body is a line of text that a script can read with a pattern, a newline, and the
// payload. Waiting jobs of the default priority are in a list (fifo), all others in a sorted
// set (waiting). With Redis 7.0, a header of 31 bytes and a payload of 200:
//
//	bodies         ids            order       bytes a job
//	one hash       36 characters  sorted set  492
//	one hash       36 characters  list        385
//	one hash       16 bytes       list        349
//	a key per job  36 characters  list        418
//
//	go test -run '^$' -bench Layout -benchtime 1x ./queue
//
// A list cannot remove an id from its middle without a search. So a job that leaves fifo early
// (cancelled, removed, rescheduled) leaves its id in the set gaps, and a claim drops the id when
// it gets there. A job with a body that is in no other place and has no gap is in fifo. The
// field "lined" of meta counts all ids that were ever added to fifo. That gives each entry of fifo
// a stable number for listings and bulk operations.
//
// # Log
//
// KeepLog makes the scripts record what they change, in the same atomic step. Replaying the
// log gives the place, token and attempts of every job. It is for tests and chaos runs, since
// nothing trims it.
//
// # Versions
//
// The key "format" holds the version of the data, MAJOR or MAJOR.MINOR. A program accepts each
// minor of its major and refuses every other major (ErrFormat), so two releases can share a
// namespace. Each brings its own scripts. A minor may add a key, a field, an option of a header,
// or an argument or reply of a script; older releases ignore it, so no job may depend on it.
// Everything else needs a new major: stop all nodes and clients, set "format", then convert the
// data. The value stays "1", without a minor, as long as any program compares the whole text.
//
// # Details
//
//   - In the record of a new failure the sender writes "@" for the time, and the script fills it in.
//   - A result that is sent again has the letter of its Outcome in lower case. If Redis refuses it,
//     it is not counted as stale.
//   - A retention below 10 minutes counts as 10 for a chosen id. If a job with a chosen id is dropped
//     because the queue is above its dead limit, its header is kept too.
//   - A client registers its queue again once a minute, since go-redis replaces a broken idle
//     connection without an error.
//   - A repeated command that waits for replicas makes a write of its own, since WAIT covers only
//     the writes of its own connection.
//   - A job that was rescheduled out of fifo and is due again runs before the jobs in fifo.
//     Reschedule leaves a waiting job where it is if the new time is not later than now.
//   - The log shows a job that revive delays as two moves, revive and reschedule.
//   - A full Redis refuses new jobs, flows, schedules and signals, and the scripts revive, reschedule,
//     edit and arrive. Other scripts begin their writes with an opener, and other writes go through
//     Store.Force: see fullredis.go.
package store
