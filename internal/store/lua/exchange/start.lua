-- exchange: reports the results of active jobs and claims waiting ones, in one round trip of a node
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH
--       8 holders HASH  9 dead ZSET  10 completed ZSET  11 cancelled ZSET  12 cancels SET  13 meta HASH  14 minutes HASH
--       15 wake LIST  16 poke LIST  17 log LIST  18 ends STREAM  optional, for results of unique jobs: 19 unique HASH
--       for jobs that are kept: 20 lines HASH  and for output: 21 results HASH  22 progress HASH  23 saved HASH  24 output HASH
--       for a grouped queue, or a result with a hold: 25 groups HASH  26 turns ZSET  27 timers ZSET  28 slots HASH  29 unsorted SET
--       for jobs of flows that have inputs or add jobs: 30 adds HASH
-- ARGV  1 session ('-' for a call without a session, which reports results of pull workers)
--       2 turn (the sequence number of this call)
--       3 wanted (how many jobs to claim; a call gives at most 1,000)
--       4 mode. '1' is the session's last turn (bye), and 'w' is a long poll. 'a<n> <kind> ... ' asks for up to n more
--         jobs, which will wait for a free slot of a pull worker, and must not be of these kinds.
--         For durable leases a newline follows, and then their terms, which need the keys for output:
--         '<default timeout ms> <ms beyond the timeout> <order> ;<worker>;<lease ms> ...'.
--         order has a letter for each of the first claims: A for the first worker, B for the second, and so on.
--       5 suspects ('<free> <all>': the node's room for jobs that were running during two crashes)
--       6 bytes (the limit for the claimed bodies; the first job may exceed it)
--       7 kind_limits ('' for none). ' <kind>=<n>' allows at most n claims of that kind, and ' *=0' forbids all other
--         kinds. ' <kind>![<taker>]=0' forbids the kind's jobs at risk: see bookmarks.lua.
--       then 3 per settlement: id  token  act. An act is '<verb> <delay_ms> <class> <tries>', or only the verb if the
--       rest is 0 and ''.
--         verb   a letter, as below. It is in lower case if the result is sent again after an unknown outcome.
--         class  is 9 minus the priority. In a snooze that waits for a signal, '?<name>' follows it.
--         tries  the job's whole new value of tries, or '' to keep the old value. '@' after its first newline stands
--                for the present time.
--       Up to three optional parts stand before the verb, in this order:
--         - '!<ms> ' if the attempt holds its group for that time, or '!-<fence> ' if an attempt in a grouped queue
--           has not started.
--         - '+<size> ' and so many bytes of output: '<flags>[<note>] <enqueued ms> <total>', log lines (see appended in
--           prelude.lua), a tab and the result. The flag e announces the job's end, and p deletes its progress. With
--           the flag a, '<size> ' and so many bytes for adds stand before the result.
--           jobdata/output.go explains the note.
--         - '#' and the job's field in the hash unique, for a unique job.
-- REPLY OK|GONE ms, where GONE means that the session was declared dead. These parts follow; an empty part may be '',
--       or missing at the end:
--         verdicts   a letter for each result, as below
--         claims     the claimed jobs (id body ...)
--         paused     the field paused of meta
--         cancel     the ids of active jobs of this session that somebody has cancelled
--         backlog    the number of waiting jobs
--         next_due   the score of the first delayed job
--         passed     the kinds that were passed over, if the claim has found fewer jobs than wanted
--         fence      the fence of the first claimed job; each further job's fence is higher by 1
--         tries      for each claimed job with a value in tries, its number and that value
--         limit      the queue's limit of active jobs
--         again      in a grouped queue: the session must call again within so many ms, even if it wants no job
--         throttled  '<jobs> <rate or groups>', if the backlog is 0 because all waiting jobs are throttled
--         more       set if the claim stopped while passing over jobs: 1 if the next claim will look further, else 2
--         standby    1 if again is only a precaution, because another session keeps the alarm
--       | MORE ms (nothing was done, because the queue is grouped: the same turn must come again with all keys)
--       | STALE ms never (1 if this turn was never applied; '' if that is not known)
-- AGAIN A repeat returns STALE, because a turn that is not higher than the session's last turn does nothing. A session
--       has at most two turns in flight. If the second arrives first, holders records that the first was never applied.
--
--       A long poll runs after a wait on the list wake. Its turn is far above the other turns and is not stored, so
--       lower turns still work. After a higher turn, the poll is refused. A poll does not add its session to holders,
--       and is STALE if the session is not listed there.
-- WHY   This is the call that a node makes all the time: it reports the results of finished attempts (settles them),
--       and claims new jobs for the slots that are free. One round trip does both.
--
--       A result counts only if its whole token, '<fence> <session>', is the token of the job's current attempt. So a
--       late result from a worker that has lost the job changes nothing. The types of the keys are checked before the
--       first write, so that a wrong type cannot stop the script half-way. Jobs that the caller may not take keep their
--       position; one call passes over about 500 of them, or 1 MiB.
--
--       The files of this directory are joined into one script, in the order of exchangeParts in luascripts.go. This
--       file reads the arguments and refuses an old turn. short.lua answers the simplest calls. The other files define
--       the steps, and main.lua calls them.
local ARG_SESSION, ARG_TURN, ARG_WANTED, ARG_MODE, ARG_SUSPECTS, ARG_BYTES, ARG_KIND_LIMITS, ARG_RESULTS = 1, 2, 3, 4, 5, 6, 7, 8
local NO_SESSION, MODE_BYE, MODE_POLL = '-', '1', 'w'

-- The parts of result j are ARGV[RESULT_SIZE * j + RESULT_ID] and so on.
local RESULT_SIZE, RESULT_ID, RESULT_TOKEN, RESULT_ACT = 3, 5, 6, 7

-- The verb of a result says how its attempt has ended. jobdata.Outcome has the same letters.
local VERB_COMPLETE = 'C' -- the job is kept for delay_ms; with the class CLASS_HEADER_ONLY only its header
local VERB_RETRY = 'R' -- it failed, and runs again after delay_ms
local VERB_DEAD = 'D' -- it failed for the last time
local VERB_SNOOZE = 'S' -- it runs again after delay_ms, without a failure
local VERB_RELEASE = 'L' -- the node gives it back, and it goes to the front of its class
local VERB_UNSERVED = 'U' -- the node has no handler for it, so it is delayed
local VERB_EXPIRE = 'E' -- it was too late to start it. delay_ms is how many expired jobs the call may claim beyond wanted
local VERB_STALL = 'T' -- its pull worker went silent. It runs again after delay_ms, or is released if that is 0
local VERB_LAST_STALL = 'K' -- it stalled or was interrupted, and has no attempt left
local VERB_CANCEL = 'X' -- only in the log: it was cancelled or replaced while it ran
local CLASS_HEADER_ONLY = 'h'

-- The verdict is the answer to a result. Ack in progressreport.go has the same letters.
local VERDICT_SETTLED = 'O'
local VERDICT_CANCELLED = 'X' -- settled, but the job has ended as cancelled
local VERDICT_STALE = 'S' -- refused: another attempt owns the job, or the job has ended

local session, turn, wanted = ARGV[ARG_SESSION], tonumber(ARGV[ARG_TURN]), math.min(tonumber(ARGV[ARG_WANTED]), 1000)
local poll, asks_ahead = ARGV[ARG_MODE] == MODE_POLL, #ARGV[ARG_MODE] > 1
local terms = results and match(ARGV[ARG_MODE], '\n(.*)')
local holder = call('HGET', holders, session)
local gone = holder and string.sub(holder, 1, 4) == 'gone' -- the session was declared dead
if poll and not holder then return {'STALE', int(ms), '1'} end
local last, behind_ = match(holder or '0', '^(%d+) ?(%d*)$')
if last and turn <= tonumber(last) then return {'STALE', int(ms), behind_ == ARGV[ARG_TURN] and '1' or ''} end
local holder_after = not gone and not poll and session ~= NO_SESSION
  and (ARGV[ARG_MODE] == MODE_BYE and 'gone ' .. int(ms) or turn == last + 2 and ARGV[ARG_TURN] .. ' ' .. int(turn - 1) or ARGV[ARG_TURN])
local ids = {} -- the ids of the reported jobs; held has their current tokens
for i = ARG_RESULTS, #ARGV, RESULT_SIZE do ids[(i - RESULT_ID) / RESULT_SIZE] = ARGV[i] end
local held = #ids > 0 and call('HMGET', active, unpack(ids)) or ids

local LABEL_LASTING = '!!!' -- after a kind, it stands for the kind's jobs that do not expire: see bookmarks.lua

-- kind_limit returns how many claims the call allows for a kind, or false if the call does not name that kind. A
-- pull worker may name 1,000 kinds, so the argument is searched, and not parsed as a whole.
local function kind_limit(kind)
  local _, at = string.find(ARGV[ARG_KIND_LIMITS], ' ' .. kind .. '=', 1, true)
  return at ~= nil and tonumber(match(ARGV[ARG_KIND_LIMITS], '%d+', at))
end

