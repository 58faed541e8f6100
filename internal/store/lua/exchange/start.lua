-- exchange: reports the results of active jobs and claims waiting ones, in one round trip of a node
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH
--       8 holders HASH  9 dead ZSET  10 completed ZSET  11 cancelled ZSET  12 cancels SET  13 meta HASH  14 minutes HASH
--       15 wake LIST  16 poke LIST  17 log LIST  18 ends STREAM  optional, for results of unique jobs: 19 unique HASH
--       for jobs that are kept: 20 lines HASH  and for output: 21 results HASH  22 progress HASH
--       for a grouped queue, or a result with a hold: 23 groups HASH  24 turns ZSET  25 timers ZSET  26 slots HASH
--       for jobs of flows that have inputs or add jobs: 27 adds HASH
-- ARGV  1 session ('-': none, for results of pull workers)  2 turn  3 k (claims wanted, 1,000 at most are given)  4 sort (1: bye, the last turn; w: a long poll)
--       5 suspects ('<free> <all>': places on the node for jobs that ran when two nodes died)
--       6 bytes (bound of the bodies, at least one job)  7 bounds ('<kind> <n> ...': at most n claims of that kind; '' none;
--       with '* 0' no claims of other kinds)
--       then 3 per settlement: id  token  act ('<verb> <delay_ms> <class> <tries>', or a verb alone where all is 0 and '')
--       verbs: C complete (delay_ms: kept so long, class 'h': only the header of it)  R retry  D dead
--       S snooze  L release  U unserved  E expired  T stalled (delay_ms 0: released)  K stalled and dead;
--       in lower case when sent again after an unknown result
--       tries: the whole new value, '@' after its first newline stands for now; '' leaves it
--       The act of a unique job begins with '#' and its field in unique
--       Before all that, an attempt with output has '+<size> ' and so many bytes: '<flags> <enqueued ms> <total>', log lines
--       (see appended in the prelude), a tab and the result. Flags: e announce the end, p delete the progress,
--       a '<size> ' and so many bytes for adds stand before the result
--       Before that, an attempt that holds its group has '!<ms> '
-- REPLY OK|GONE ms verdicts (O settled, X settled, and it ended as cancelled since it was marked or replaced, S stale) claims (id body ...) paused ids-to-cancel backlog next-due
--       passed (kinds that had no claim left, where nothing else was found for one that was wanted) fence (of the first
--       claim; that of each further one is higher by 1) tries (of a claim: number value ...) limit
--       again (only of a grouped queue: the session must call within so many ms, also if it wants no job)
--       (an empty part may be '', or missing at the end)
--       | MORE ms (nothing was done: the queue is grouped, so the same turn must come with all keys)
--       | STALE ms never (1: nor was this turn ever carried out; '' that is not known)
-- AGAIN STALE: a turn (sequence number) that is not higher than the last one does nothing. A session has at most two
--       turns in flight. If the second one arrives first, holders records that the first one was never applied.
--       A long poll runs after a wait for wake. Its turn is far above the others and is not stored, so lower turns still
--       work. After a higher turn the poll is refused. It does not add its session to holders: without an entry it is STALE
-- WHY   A result counts only if its whole token is that of the current attempt. So a late result of a worker that lost
--       the job changes nothing. All checks come before the first write, so a script never stops half-way.
--       Jobs of a kind at its limit are skipped and keep their place: at most so many as ahead says, and 1 MiB.
local session, turn, k = ARGV[1], tonumber(ARGV[2]), math.min(tonumber(ARGV[3]), 1000)
local poll = ARGV[4] == 'w'
local holder = call('HGET', holders, session)
local gone = holder and string.sub(holder, 1, 4) == 'gone' -- the session was declared dead
if poll and not holder then return {'STALE', int(ms), '1'} end
local last, behind_ = match(holder or '0', '^(%d+) ?(%d*)$')
if last and turn <= tonumber(last) then return {'STALE', int(ms), behind_ == ARGV[2] and '1' or ''} end
local holder_after = not gone and not poll and session ~= '-'
  and (ARGV[4] == '1' and 'gone ' .. int(ms) or turn == last + 2 and ARGV[2] .. ' ' .. int(turn - 1) or ARGV[2])
local ids = {} -- of the results; held has their current tokens
for i = 8, #ARGV, 3 do ids[(i - 5) / 3] = ARGV[i] end
local held = #ids > 0 and call('HMGET', active, unpack(ids)) or ids

