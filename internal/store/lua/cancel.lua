-- cancel: waiting or delayed -> cancelled; active: a mark, and the attempt ends as cancelled
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 completed ZSET  10 cancelled ZSET  11 cancels SET  12 senders HASH  13 meta HASH  14 minutes HASH  15 log LIST
--       16 ends STREAM  17 timers ZSET  18 wake LIST  19 saved HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 from (the states that a job may have, '' for any)  then per job: id
-- REPLY OK ms outcomes, one letter per id: W or D ended, it was waiting or delayed; A marked, it is active; E it has
--       ended; M it is elsewhere than asked; N no such job; L later (too many bytes for one step) | STALE ms | OLD ms
-- AGAIN the outcomes of the first time
-- WHY   Finds the job and ends it in one step, so no claim comes in between. An active job gets a mark. Whatever ends
--       its attempt, a result or a reclaim, then ends the job as cancelled.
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

local function mark(id)
  if from ~= '' and not string.find(from, 'active', 1, true) then return 'M' end
  seen[id] = true
  if call('SISMEMBER', cancels, id) == 0 then
    marks[#marks + 1] = id
    if entry then note(entry, 'mark', id) end
  end
  return 'A'
end

-- where returns the state and the place of a job that waits or is delayed.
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
  if place == waiting then withdraw(id, delayed) end -- a broken promotion may have left it in both
  if entry then note(entry, 'cancel', id, state, kept_until and int(kept_until) or '-') end
  return state == 'waiting' and 'W' or 'D'
end

local outcomes = {}
for i = 5, #ARGV do outcomes[#outcomes + 1] = cancel(ARGV[i]) end
local all = table.concat(outcomes)

call('ZREM', waiting, '') -- opener
many('SADD', cancels, marks)
write_moves()
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
add_count('cancelled', count)
if unblocked then ring(paused, false, 0) end
tell(entry, 'cancel', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
