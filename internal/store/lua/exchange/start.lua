-- exchange: reports the results of active jobs and claims waiting ones, in one round trip of a node
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH
--       8 holders HASH  9 dead ZSET  10 completed ZSET  11 cancelled ZSET  12 cancels SET  13 meta HASH  14 minutes HASH
--       15 wake LIST  16 poke LIST  17 log LIST  18 ends STREAM  optional, for results of unique jobs: 19 unique HASH
--       for jobs that are kept: 20 lines HASH  and for output: 21 results HASH  22 progress HASH  23 saved HASH  24 output HASH
--       for a grouped queue, or a result with a hold: 25 groups HASH  26 turns ZSET  27 timers ZSET  28 slots HASH  29 unsorted SET
--       for jobs of flows that have inputs or add jobs: 30 adds HASH
-- ARGV  1 session ('-': none, for results of pull workers)  2 turn  3 wanted (claims, 1,000 at most are given)  4 mode (1: bye, the last turn; w: a long poll;
--       'a<n> <kind> ... ': up to n more claims, which will wait for a slot of a pull worker, and none of these kinds.
--       For durable leases a newline follows, and '<default timeout ms> <ms beyond the timeout> <order> ;<worker>;<lease ms> ...'.
--       order has a letter for each of the first claims: A for the first worker, and so on. This needs the keys for output)
--       5 suspects ('<free> <all>': places on the node for jobs that ran when two nodes died)
--       6 bytes (bound of the bodies, at least one job)  7 kind_limits (' <kind>=<n> ...': at most n claims of that kind; '' none;
--       with ' *=0' no claims of other kinds, and with ' <kind>![<taker>]=0' none of its jobs at risk: see bookmarks.lua)
--       then 3 per settlement: id  token  act ('<verb> <delay_ms> <class> <tries>', or a verb alone where all is 0 and '')
--       verb: a letter, as below; in lower case when the result is sent again after an unknown outcome
--       class: in a snooze that waits for a signal, '?<name>' follows it
--       tries: the whole new value, '@' after its first newline stands for now; '' leaves it
--       The act of a unique job begins with '#' and its field in unique
--       Before all that, an attempt with output has '+<size> ' and so many bytes: '<flags>[<note>] <enqueued ms> <total>', log lines
--       (see appended in the prelude), a tab and the result. Flags: e announce the end, p delete the progress,
--       a '<size> ' and so many bytes for adds stand before the result. lastattempt.go explains the note
--       Before that, an attempt that holds its group has '!<ms> ', and one that has not started in a grouped queue '!-<fence> '
-- REPLY OK|GONE ms verdicts (a letter for each result) claims (id body ...) paused ids-to-cancel backlog next-due
--       passed (kinds that had no claim left, where nothing else was found for one that was wanted) fence (of the first
--       claim; that of each further one is higher by 1) tries (of a claim: number value ...) limit
--       again (only of a grouped queue: the session must call within so many ms, also if it wants no job)
--       throttled ('<jobs> <rate or groups>', if that is why the backlog is 0)
--       more (1: the claim stopped while it passed over jobs, and the next one will look further; 2: it will not)
--       standby (1: again is only a precaution, since another session keeps the alarm)
--       (an empty part may be '', or missing at the end)
--       | MORE ms (nothing was done: the queue is grouped, so the same turn must come with all keys)
--       | STALE ms never (1: nor was this turn ever carried out; '' that is not known)
-- AGAIN STALE: a turn (sequence number) that is not higher than the last one does nothing. A session has at most two
--       turns in flight. If the second one arrives first, holders records that the first one was never applied.
--       A long poll runs after a wait for wake. Its turn is far above the others and is not stored, so lower turns still
--       work. After a higher turn the poll is refused. It does not add its session to holders: without an entry it is STALE
-- WHY   A result counts only if its whole token is that of the current attempt. So a late result of a worker that lost
--       the job changes nothing. All checks come before the first write, so a script never stops half-way.
--       Jobs that the caller may not take keep their place. A call reads about 500 of them, or 1 MiB.
local ARG_SESSION, ARG_TURN, ARG_WANTED, ARG_MODE, ARG_SUSPECTS, ARG_BYTES, ARG_KIND_LIMITS, ARG_RESULTS = 1, 2, 3, 4, 5, 6, 7, 8
local NO_SESSION, MODE_BYE, MODE_POLL = '-', '1', 'w'

-- The parts of result j are ARGV[RESULT_SIZE * j + RESULT_ID] and so on.
local RESULT_SIZE, RESULT_ID, RESULT_TOKEN, RESULT_ACT = 3, 5, 6, 7

-- The verb of a result says how its attempt has ended. Outcome in claim.go has the same letters.
local VERB_COMPLETE = 'C' -- the job is kept for delay_ms; with the class CLASS_HEADER_ONLY only its header
local VERB_RETRY = 'R' -- it failed, and runs again after delay_ms
local VERB_DEAD = 'D' -- it failed for the last time
local VERB_SNOOZE = 'S' -- it runs again after delay_ms, without a failure
local VERB_RELEASE = 'L' -- the node gives it back, and it waits before all others
local VERB_UNSERVED = 'U' -- the node has no handler for it, so it is delayed
local VERB_EXPIRE = 'E' -- it was too late to start it. delay_ms is how many expired jobs the call may claim beyond wanted
local VERB_STALL = 'T' -- its pull worker went silent. It runs again after delay_ms, or is released if that is 0
local VERB_LAST_STALL = 'K' -- it stalled or was interrupted, and has no attempt left
local VERB_CANCEL = 'X' -- only in the log: it was cancelled or replaced while it ran
local CLASS_HEADER_ONLY = 'h'

-- The verdict is the answer to a result. Ack in claim.go has the same letters.
local VERDICT_SETTLED = 'O'
local VERDICT_CANCELLED = 'X' -- settled, but the job has ended as cancelled
local VERDICT_STALE = 'S' -- refused: another attempt has the job, or it has ended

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
local ids = {} -- of the results; held has their current tokens
for i = ARG_RESULTS, #ARGV, RESULT_SIZE do ids[(i - RESULT_ID) / RESULT_SIZE] = ARGV[i] end
local held = #ids > 0 and call('HMGET', active, unpack(ids)) or ids

local LABEL_LASTING = '!!!' -- after a kind, it stands for the kind's jobs that do not expire: see bookmarks.lua

-- kind_limit returns how many claims the call allows for a kind, or false if it does not name it.
-- A pull worker may name 1,000 kinds, so the text is only searched.
local function kind_limit(kind)
  local _, at = string.find(ARGV[ARG_KIND_LIMITS], ' ' .. kind .. '=', 1, true)
  return at ~= nil and tonumber(match(ARGV[ARG_KIND_LIMITS], '%d+', at))
end

