-- cancel: ends waiting or delayed jobs as cancelled, and marks active jobs so that their attempts end as cancelled
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 completed ZSET  10 cancelled ZSET  11 cancels SET  12 senders HASH  13 meta HASH  14 minutes HASH  15 log LIST
--       16 ends STREAM  17 timers ZSET  18 wake LIST  19 saved HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 from (the states that a job may have, '' for any)  then per job: id
-- REPLY OK ms outcomes, with one letter per id:
--         W, D  the job is cancelled; it was waiting or delayed
--         A     it is active, and was marked
--         E     it has already ended
--         M     its state is not among from
--         N     there is no such job
--         L     later: the call has read too many bytes, so the client must send this id again
--       | STALE ms | OLD ms
-- AGAIN A repeat with the same turn returns the outcomes of the first call: see refused in prelude.lua.
-- WHY   A user cancels jobs while nodes claim from the same queue. The script finds each job and ends it in one atomic
--       step, so that no node can claim the job in between. Redis cannot stop a running handler, so an active job is
--       only added to the set cancels. Whatever ends its attempt, a result (exchange) or a recovery (reclaim.lua), then
--       ends the job as cancelled.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local from = ARGV[4]
local logged, listened_until, paused = unpack(call('HMGET', meta, 'log', 'ends', 'paused'))
check_keys('HLEN', jobs, tries, active, minutes, saved)
check_keys('ZCARD', waiting, delayed, dead, completed, cancelled, timers)
check_keys('SCARD', gaps, cancels)
check_keys('LLEN', fifo, wake)
local entry = opened(logged)

local seen, marks, bytes, count, unblocked = {}, {}, 0, 0, false

-- mark adds an active job to those that go into cancels, and returns its outcome.
local function mark(id)
  if from ~= '' and not string.find(from, 'active', 1, true) then return 'M' end
  seen[id] = true
  if call('SISMEMBER', cancels, id) == 0 then
    marks[#marks + 1] = id
    if entry then note(entry, 'mark', id) end
  end
  return 'A'
end

-- where returns the state of a waiting or delayed job, and the key that holds its id.
local function where(id, body)
  if call('ZSCORE', waiting, id) then return 'waiting', waiting end
  if call('ZSCORE', delayed, id) then return 'delayed', delayed end
  if lined(id, body) and not has_ended(id) then return 'waiting', fifo end
end

local function cancel(id)
  if bytes >= most then return 'L' end
  if seen[id] then return 'E' end
  if call('HEXISTS', active, id) == 1 then return mark(id) end
  local body = call('HGET', jobs, id)
  local state, place = where(id, body)
  bytes = bytes + (body and #body or 0)
  if not state then return body and 'E' or 'N' end
  if from ~= '' and not string.find(from, state, 1, true) then return 'M' end
  seen[id] = true
  if not body then return 'N' end
  count = count + 1
  local kept_until = finish(id, 'cancelled', body, has_listener(listened_until))
  withdraw(id, place)
  if unblock_group(body) then unblocked = true end
  if place == waiting then withdraw(id, delayed) end -- an interrupted promotion may have left it in both
  if entry then note(entry, 'cancel', id, state, kept_until and int(kept_until) or '-') end
  return state == 'waiting' and 'W' or 'D'
end

local outcomes = {}
for i = 5, #ARGV do outcomes[#outcomes + 1] = cancel(ARGV[i]) end
local all = table.concat(outcomes)

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
many('SADD', cancels, marks)
write_moves()
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
add_count('cancelled', count)
if unblocked then ring(paused, false, 0) end
tell(entry, 'cancel', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
