// Package store is the protocol between nodes, clients and Redis: the keys, the Lua scripts that change them, and the
// calls that other packages share. Its API may change with any release, so programs use package queue instead.
//
// Take a job that sends a mail:
//
//  1. A client calls the script enqueue.lua. It stores the job in the queue's hash jobs, and adds the job's id to the
//     list fifo. The job is now waiting.
//  2. A node calls the exchange script. It moves the id to the hash active, together with a token that names this
//     attempt, and returns the job to the node.
//  3. The mail server is down, so the handler fails. The node reports that, with the token, in its next call of the
//     exchange script. The script records the error, and moves the id to the sorted set delayed.
//  4. When the retry is due, the sweeper calls promote.lua, and the job is waiting again. The second attempt
//     succeeds, and the job is completed.
//
// These are the states of a job, and the ways between them:
//
//	             ┌──────────── promote ────────────┐
//	enqueue ─▶ delayed                             ▼
//	   └───────────────────────────────────────▶ waiting ─ exchange ─▶ active ─ exchange ─▶ completed
//	                ▲  ▲                           ▲                     │ │ │
//	                │  └── failed, snoozed ────────┼─────────────────────┘ │ └─▶ dead ─ revive ─▶ waiting
//	           reschedule                          └─ released, stalled ───┘
//
// Each arrow is one script in lua/, which Redis runs as one atomic step. README.md lists all keys and fields. Package
// jobdata says what a job is, and package jobrun what happens in one attempt.
//
// # Packages below this one
//
// Each package below this one answers one question:
//
//   - redisurl: how does the address that a user has written become a connection?
//   - sender: how does a client's command take effect only once, even if it must be repeated?
//   - jobstore: how is a stored job read, cancelled, retried, edited, moved or awaited?
//   - bulkstore: which jobs does an action on many jobs change, and in which order?
//   - queuestore: how is a whole queue paused, measured or removed?
//   - nodestore: which nodes are running, and what do they serve?
//   - sweepstore: how are due jobs promoted, the jobs of crashed nodes recovered, and old data deleted?
//   - schedulestore: which schedules exist, and what became of their ticks?
//   - historystore: how many jobs have run in the past, and how long did they take?
//   - deadstore: of which causes have the dead jobs died?
//   - breakerstore: does a kind fail only on this node or worker, or everywhere?
//   - releasestore: which releases of the user's programs have run lately?
//   - webstore: which forms of the dashboard were submitted, and which logins have ended?
//   - logstore: which changes did each job go through in a test or a chaos run?
//
// This package imports none of them. Most of them wrap a Store, as in historystore.Of(st).History(ctx, ...).
//
// # Terms
//
// docs/glossary.md explains the words that users meet. This package also uses these:
//
//   - A place is one of the Redis keys that hold the ids of a queue's jobs, such as delayed or dead.
//   - A chosen id is a job id that the caller supplied.
//   - To claim a job is to take it from the waiting jobs for one attempt. To settle it is to report the result. To
//     revive a dead job is to retry it.
//   - The exchange is the script that settles and claims jobs in one call: see jobrun.Session.Fetch.
//   - A token names one attempt, and proves that a session holds the job.
//   - A turn is the sequence number of a command.
//   - An epoch is a number that rises with each election of a sweeper. A queue refuses a sweeper whose epoch is lower
//     than an epoch that the queue has already seen.
//   - The shared keys belong to the whole namespace instead of one queue. Each queue and the shared keys have a hash
//     named meta for settings and counters.
//   - A full Redis is one that has reached maxmemory. It refuses a script only at the script's first write. An opener
//     is a first write that Redis always allows: a delete that finds nothing.
//   - A marker is a rising number that a node keeps on each master. If the node finds a lower number there, Redis has
//     lost data: see Marker.
//   - A taker is a node or a pull worker. A miss is an attempt that counts against its taker: an error, a discard, a
//     timeout or a crash. See package blame.
//
// # Writing a script
//
//   - A script reads and checks everything before its first write, because Redis does not roll back.
//   - A script decides which change of state to make, and calls the function for that change in lua/transitions.lua.
//     That function adds the job to its new place before it removes the job from the old place.
//   - The header of a script lists its KEYS, its arguments (ARGV) and its possible replies (REPLY). It also says what
//     a repeated call returns (AGAIN), and gives the reasons for the script's form (WHY).
//   - A script gets a variable for each key in its header, and the functions that it uses from the shared files, such
//     as prelude.lua and transitions.lua: see luaprelude.go. Lua creates these functions on every call. If a block
//     names some of them after "-- Define here:", they are created only when that block runs.
//   - Give letters and numbers a name, outside of any block: local VERB_DEAD = 'D'. A name in capitals with an
//     underscore is replaced by its value when the script is loaded.
//   - Lua allows 200 local variables in a function. A test keeps 30 of them free in the exchange.
//   - Some tests plant a bug by replacing a line of a script, which they quote. After a change of such a line, the
//     tests of queue, node, chaos/selftest and test/model fail until the quote is updated.
//
// # Tokens and sequence numbers
//
// A claim gives a job a token, "<fence> <session>". The fence rises with every claim in the queue. A result must
// carry the whole token, so a node that has lost its job cannot change the job any more. A session that was declared
// dead is marked as gone in a queue before its jobs are recovered, and can claim nothing after that.
//
// Each client and each session numbers its commands to a queue. Redis applies a command only if its number is higher
// than the last number, so a late or copied command does nothing. Package sender shows how a client uses that to
// repeat a command. Redis keeps the outcomes of a client's last command for 20 minutes. A command also carries the
// time of the reply before it, and does nothing if that time is more than 5 minutes ago. So a command is never
// applied twice, even if a copy arrives very late or the client was suspended.
//
// A session may have two requests to a queue in flight. If they arrive out of order, Redis refuses the older request,
// and records in the hash holders that it was never applied (jobdata.ErrOvertaken). A long poll (jobrun.Session.Poll)
// has a number far above the numbers of the other requests, and Redis does not store that number. When a session
// gives up a poll, its later requests continue above the poll's number.
//
// Only Redis's clock counts. Nodes send durations, and the scripts add them to Redis's time.
//
// # Changes by operators
//
// The scripts that cancel and remove a job find the job and change it in one step, so no claim can come in between.
// An active job that is cancelled only gets a mark, and ends as cancelled however its attempt ends. A removed job
// loses its token, so a late result is stale. A job with a chosen id leaves its header in completed or cancelled
// until 10 minutes after its end or its removal, and the id cannot be enqueued again before then.
//
// An edit changes a job within its queue. A transfer takes the job to another queue: see transfer.go.
//
// A bulk operation reads one place in steps that are bounded by count and by bytes. Each step starts after the last
// id that the step before has seen. After a stop or a lost reply, the next call continues with the jobs that are
// left.
//
// A claim reads the pause and the limit of its queue in the same step in which it takes jobs. So after a pause has
// returned, only a claim that Redis had already run can still start a job.
//
// A queue is registered by an enqueue, and by the nodes that serve it. To remove an empty queue,
// queuestore.Changer.Retire marks the queue as retired, takes it out of the registry, and checks the mark again. An
// enqueue that finds the mark stores nothing. Its client then registers the queue, removes the mark (restore.lua),
// and sends the jobs again. So a queue with jobs always ends up registered.
//
// # Layout
//
// The hash jobs contains the body of each job of a queue, which is its header and its payload, and the hash tries
// contains its failures. The places contain only ids. Waiting jobs of the default priority are in a list (fifo), and
// all others in a sorted set (waiting), because the list needs less memory. These sizes were measured with Redis 7.0,
// a header of 31 bytes and a payload of 200 bytes:
//
//	bodies         ids            order       bytes a job
//	one hash       36 characters  sorted set  492
//	one hash       36 characters  list        385
//	one hash       16 bytes       list        349
//	a key per job  36 characters  list        418
//
//	go test -run '^$' -bench Layout -benchtime 1x ./queue
//
// A list cannot remove an id from its middle without a search. So if a job leaves fifo early, because it is
// cancelled, removed or rescheduled, its id stays in the list and is added to the set gaps. A claim drops the id when
// it gets there. It follows that a job is in fifo if it has a body, is in no other place, and is not in gaps. The
// field "lined" of meta counts all ids that were ever added to fifo. That gives each entry of fifo a stable number
// for listings and bulk operations.
//
// # Versions
//
// The key "format" holds the version of the data, as MAJOR or MAJOR.MINOR. A program accepts each minor version of
// its major version, so two releases can share a namespace, each with its own scripts. It refuses every other major
// version (jobdata.ErrFormat).
//
// A minor version may add a key, a field, an option of a header, or an argument or reply of a script. Older releases
// ignore the addition, so no job may depend on it. Everything else needs a new major version: stop all nodes and
// clients, set "format", and then convert the data. The value stays "1", without a minor version, as long as any
// program compares the whole text.
//
// # Details
//
//   - In the record of a new failure, a node writes "@" for the time, and the script fills in the time.
//   - A result that is sent again has the letter of its jobdata.Outcome in lower case. If Redis refuses such a
//     result, it does not count the result as stale.
//   - For a job with a chosen id, a retention below 10 minutes counts as 10 minutes. If such a job is dropped because
//     the queue is above its limit of dead jobs, its header is kept too.
//   - A repeated command that waits for replicas makes a write of its own, because WAIT covers only the writes of its
//     own connection.
//   - A job that was rescheduled out of fifo and is due again runs before the jobs in fifo. A reschedule leaves a
//     waiting job where it is if the new time is not later than now.
//   - If revive.lua delays a job, the log of package logstore shows two moves: revive and reschedule.
//   - A full Redis refuses new jobs, flows, schedules and signals, and the scripts revive, reschedule, edit, link
//     and account. Scripts that must work then begin their writes with an opener, and plain writes go through
//     Store.Force: see fullredis.go.
package store
