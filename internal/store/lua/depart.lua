-- depart: deletes parked jobs that have arrived in another queue, and puts refused jobs back. Step 3 of a transfer
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 cancelled ZSET  10 senders HASH  11 meta HASH  12 wake LIST  13 poke LIST  14 log LIST  15 lines HASH  16 saved HASH
--       17 transfers HASH  18 unique HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 token  5 outcomes (of arrive.lua)  then per job: id
-- REPLY OK ms O | STALE ms | OLD ms
-- AGAIN A repeat finds nothing left to do.
-- WHY   While an operator moves jobs to another queue (a transfer: see transfer.go), the source queue keeps them parked
--       in its hash transfers, so that a crash loses none. Once the target queue has answered (arrive.lua), this script
--       cleans up the source. It deletes a job with the outcome O, which has arrived. Any other job returns to its old
--       state, with its old body and its unique key.
--
--       The script touches only jobs that are parked under the given token, so that a late call cannot affect a later
--       transfer of the same job.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local token, outcomes = ARGV[4], ARGV[5]
local paused, limit, logged = unpack(call('HMGET', meta, 'paused', 'limit', 'log'))
local running, poked = call('HLEN', active), call('LLEN', poke)
check_keys('HLEN', jobs, tries, lines, saved, transfers, unique)
check_keys('ZCARD', waiting, delayed, dead, cancelled)
check_keys('LLEN', fifo, wake)
check_keys('SCARD', gaps)
local entry = opened(logged)

local done, freed, has_delayed = {}, {}, false
for i = 6, #ARGV do
  local id = ARGV[i]
  local fields = {id, id .. ' old', id .. ' tries', id .. ' saved', id .. ' lines', id .. ' body'}
  local head, body, its_tries, its_values, its_lines = unpack(call('HMGET', transfers, unpack(fields, 1, 5)))
  local its_token, state, time, held = match(head or '', '^(%S+) %d+ %S+ %d+ (%S+) (%d+) %S+ ?(%S*)')
  if its_token == token then
    for _, field in ipairs(fields) do append(done, field) end
    local hash = held ~= '' and unique_of(body)
    local has_key = hash and match(call('HGET', unique, hash) or id, '^%S*') == id
    if string.sub(outcomes, i - 5, i - 5) == 'O' then
      if has_key then append(freed, hash) end
      local reserved_until = end_reservation(id, body)
      if entry then note(entry, 'depart', id, reserved_until and 'cancelled' or '-', reserved_until or '-') end
    else
      local job = {state = state, time = time, body = body, tries = its_tries, saved = its_values, lines = its_lines}
      enter_queue(id, job, cancelled)
      has_delayed = has_delayed or state == 'delayed'
      if entry then note_arrival(entry, id, 'cancelled', job) end
      if has_key then take_key(id, hash, held, entry) end
    end
  end
end

-- close_gaps drops the gaps (ids of jobs that have left) at the front of the list fifo, up to 200. A claim would
-- drop them too, but often no node serves the source queue any more.
local function close_gaps()
  local front, closed = call('LRANGE', fifo, 0, 199), {}
  local gap = gapped(gaps, front)
  while gap[front[#closed + 1]] do append(closed, front[#closed + 1]) end
  shorten(#closed, closed)
end

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
write_moves()
close_gaps()
write_moves()
many('HDEL', unique, freed)
many('HDEL', transfers, done)
if call('HLEN', transfers) == 0 then call('HDEL', meta, 'transfers') end
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' O')
if has_delayed and poked == 0 then call('LPUSH', poke, '1') end
ring(paused, limit, running)
tell(entry, 'depart', ARGV[1], ARGV[2])
return {'OK', int(ms), 'O'}
