-- repair: deletes job ids that have no body (orphans), and moves jobs that are in no state (strays) to waiting
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 completed ZSET  10 cancelled ZSET  11 meta HASH  12 wake LIST  13 log LIST
-- ARGV  1 epoch (the sweeper's election number)  then per suspect: id (that the audit has found)
-- REPLY OK ms orphans strays (how many were repaired) | FENCED ms epoch (of a newer sweeper)
-- AGAIN A repeat repairs what the first call has left because of its limits, and otherwise does nothing.
-- WHY   A job consists of its body in the hash jobs, and its id in the key of its state. After a lost write or an
--       incomplete script, one of the two can be missing, and a body without a state would never run. The sweeper's
--       audit searches for such ids, but jobs move while it searches. So this script checks each id again, and repairs
--       it in the same atomic step.
--
--       An active id without a body is left to its session, which reports a result or is reclaimed. To find an id in
--       the list fifo, Redis must read the list. One call reads at most 100,000 entries, and leaves the ids that would
--       need more for later.
local last_epoch, paused, limit, logged = unpack(call('HMGET', meta, 'epoch', 'paused', 'limit', 'log'))
if tonumber(last_epoch or 0) > tonumber(ARGV[1]) then return {'FENCED', int(ms), last_epoch} end
local running, length = call('HLEN', active), call('LLEN', fifo)
check_keys('HLEN', jobs, tries)
check_keys('ZCARD', waiting, delayed, dead, completed, cancelled)
check_keys('SCARD', gaps)
check_keys('LLEN', wake)
local entry = opened(logged)

local sets = {waiting, delayed, dead, completed, cancelled}
local states = {'waiting', 'delayed', 'dead', 'completed', 'cancelled'}
local records, strays, classes = {}, {}, {}
local orphans, bytes, steps = 0, 0, 100000

-- in_fifo says whether an id is in fifo. It returns nil if the search would exceed the limit of this call.
local function in_fifo(id)
  if length == 0 or call('SISMEMBER', gaps, id) == 1 then return false end
  steps = steps - length
  if steps >= 0 then return call('LPOS', fifo, id) and true or false end
end

-- drop takes an id without a body out of all keys that list it, except active.
local function drop(id)
  local found = false
  for j = 1, #sets do
    if call('ZSCORE', sets[j], id) then
      found = true
      withdraw(id, sets[j])
      if entry then note(entry, 'orphan', id, states[j]) end
    end
  end
  if not found and in_fifo(id) then
    found = true
    withdraw(id, fifo)
    if entry then note(entry, 'orphan', id, 'waiting') end
  end
  if found then orphans = orphans + 1 end
  if call('HEXISTS', active, id) == 0 and call('HEXISTS', tries, id) == 1 then records[#records + 1] = id end
end

local seen = {}
for i = 2, #ARGV do
  local id = ARGV[i]
  if seen[id] then -- named twice
  elseif call('HEXISTS', jobs, id) == 0 then
    drop(id)
  elseif bytes < most and not living(id) and not has_ended(id) and in_fifo(id) == false then
    local body = call('HGET', jobs, id)
    bytes = bytes + #body
    strays[#strays + 1] = id
    classes[#classes + 1] = class(body)
    if entry then note(entry, 'stray', id) end
  end
  seen[id] = true
end
admit(strays, classes)

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
write_moves()
many('HDEL', tries, records)
if last_epoch ~= ARGV[1] then call('HSET', meta, 'epoch', ARGV[1]) end
if orphans + #strays > 0 then
  call('HINCRBY', meta, 'orphans', orphans)
  call('HINCRBY', meta, 'strays', #strays)
end
ring(paused, limit, running)
tell(entry, 'repair', '-', ARGV[1], last_epoch ~= ARGV[1])
return {'OK', int(ms), orphans, #strays}
