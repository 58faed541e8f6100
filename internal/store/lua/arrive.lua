-- arrive: jobs of another queue -> waiting, delayed or dead; the second step of a transfer
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 cancelled ZSET  10 senders HASH  11 meta HASH  12 wake LIST  13 poke LIST  14 log LIST  15 lines HASH  16 saved HASH
--       17 transfers HASH  18 relayed ZSET  19 completed ZSET
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 read_ms (a time of this queue before the jobs were read)  5 token
--       6 fence (of their old queue)  then 7 per job: id  state  time  body  tries  saved  lines
-- REPLY OK ms outcomes, one letter per job: O it has arrived, now or earlier; I its id is taken here | STALE ms | OLD ms |
--       RETIRED ms (as in enqueue)
-- AGAIN the outcomes of the first time, also for another client
-- WHY   Each outcome leaves a receipt, so it never changes, whoever finishes the transfer and whatever has become of the
--       job. A receipt stays for 10 minutes after that, and a caller who has read the jobs over 5 minutes ago is refused.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
if ms - ARGV[4] > 300000 then return {'OLD', int(ms)} end
local token, old_fence = ARGV[5], ARGV[6]
local paused, limit, logged, retired, fence = unpack(call('HMGET', meta, 'paused', 'limit', 'log', 'retired', 'fence'))
if retired then return {'RETIRED', int(ms)} end
local running, poked = call('HLEN', active), call('LLEN', poke)
check_keys('HLEN', jobs, tries, lines, saved, transfers)
check_keys('ZCARD', waiting, delayed, dead, completed, cancelled, relayed)
check_keys('LLEN', fifo, wake)
check_keys('SCARD', gaps)
local entry = opened(logged)

local receipts, has_delayed = {}, false
local function receive(id, job)
  for _, earlier in ipairs({'O', 'I'}) do
    if call('ZSCORE', relayed, earlier .. ' ' .. token .. ' ' .. id) then return earlier end
  end
  local other = call('HGET', jobs, id)
  local is_taken = other and not string.find(options(other), OPT_REMOVED, 1, true) or call('HEXISTS', transfers, id) == 1
  local outcome = is_taken and 'I' or 'O'
  append(receipts, FOR_EVER, outcome .. ' ' .. token .. ' ' .. id)
  if is_taken then return outcome end
  local reserved_in = other and (call('ZSCORE', completed, id) and completed or cancelled)
  enter_queue(id, job, reserved_in)
  has_delayed = has_delayed or job.state == 'delayed'
  if entry then note_arrival(entry, id, reserved_in == completed and 'completed' or reserved_in and 'cancelled', job) end
  return outcome
end

local outcomes = {}
for i = 7, #ARGV, 7 do
  local id, state, time, body, its_tries, its_values, its_lines = unpack(ARGV, i, i + 6)
  outcomes[#outcomes + 1] = receive(id, {state = state, time = time, body = body, tries = its_tries, saved = its_values, lines = its_lines})
end
local all = table.concat(outcomes)

many('ZADD', relayed, receipts)
write_moves()
if tonumber(old_fence) > tonumber(fence or 0) then call('HSET', meta, 'fence', old_fence) end -- the fences of a job keep rising
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
if has_delayed and poked == 0 then call('LPUSH', poke, '1') end
ring(paused, limit, running)
tell(entry, 'arrive', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
