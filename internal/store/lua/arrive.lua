-- arrive: jobs of another queue -> waiting, delayed or dead; the second step of a transfer
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 cancelled ZSET  10 senders HASH  11 meta HASH  12 wake LIST  13 poke LIST  14 log LIST  15 lines HASH  16 saved HASH
--       17 transfers HASH  18 relayed ZSET  19 completed ZSET  20 unique HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 read_ms (a time of this queue before the jobs were read)  5 token
--       6 fence (of their old queue)  7 drops (that field of meta, read with read_ms)  8 keep (1: see kept_after_repair)
--       then 8 per job: id  state  time  held (see transfer.go, or '')  body  tries  saved  lines
-- REPLY OK ms outcomes, one letter per job: O it has arrived, now or earlier; I its id or its unique key is taken here. Or
--       only L: read the jobs again | STALE ms | OLD ms | RETIRED ms (as in enqueue)
-- AGAIN the outcomes of the first time, also for another client
-- WHY   Each outcome leaves a receipt, so it never changes, whoever finishes the transfer and whatever has become of the
--       job. A receipt stays for 10 minutes after that, and a caller who has read the jobs over 5 minutes ago is refused.
--       So is one who has read them before dropreceipts.lua ran. A full Redis takes the jobs: the next step frees more.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
if ms - ARGV[4] > 300000 then return {'OLD', int(ms)} end
local token, old_fence = ARGV[5], ARGV[6]
local paused, limit, logged, retired, fence, drops, retention, dev_retention =
  unpack(call('HMGET', meta, 'paused', 'limit', 'log', 'retired', 'fence', 'receipt_drops', 'retention', 'dev_retention'))
if retired then return {'RETIRED', int(ms)} end
if (drops or '') ~= ARGV[7] then return {'OK', int(ms), 'L'} end
local running, poked = call('HLEN', active), call('LLEN', poke)
check_keys('HLEN', jobs, tries, lines, saved, transfers, unique)
check_keys('ZCARD', waiting, delayed, dead, completed, cancelled, relayed)
check_keys('LLEN', fifo, wake)
check_keys('SCARD', gaps)
local entry = opened(logged)

local receipts, is_new_key, has_delayed = {}, {}, false
local function receive(id, job)
  for _, earlier in ipairs({'O', 'I'}) do
    if call('ZSCORE', relayed, earlier .. ' ' .. token .. ' ' .. id) then return earlier end
  end
  local other = call('HGET', jobs, id)
  local is_taken = other and not string.find(options(other), OPT_REMOVED, 1, true) or call('HEXISTS', transfers, id) == 1
  local hash = job.held ~= '' and unique_of(job.body)
  is_taken = is_taken or hash and (is_new_key[hash] or (keyholder(call('HGET', unique, hash) or '') or id) ~= id)
  local outcome = is_taken and 'I' or 'O'
  append(receipts, FOR_EVER, outcome .. ' ' .. token .. ' ' .. id)
  if is_taken then return outcome end
  local reserved_in = other and (call('ZSCORE', completed, id) and completed or cancelled)
  if retention or dev_retention then job.body = with_retention_of_queue(job.body, retention or dev_retention) end
  if ARGV[8] == '1' then job.body = kept_after_repair(job.body) end
  enter_queue(id, job, reserved_in)
  has_delayed = has_delayed or job.state == 'delayed'
  if entry then note_arrival(entry, id, reserved_in == completed and 'completed' or reserved_in and 'cancelled', job) end
  if hash then
    is_new_key[hash] = true
    take_key(id, hash, job.held, entry)
  end
  return outcome
end

local outcomes = {}
for i = 9, #ARGV, 8 do
  local id, state, time, held, body, its_tries, its_values, its_lines = unpack(ARGV, i, i + 7)
  local job = {state = state, time = time, held = held, body = body, tries = its_tries, saved = its_values, lines = its_lines}
  outcomes[#outcomes + 1] = receive(id, job)
end
local all = table.concat(outcomes)

call('ZREM', waiting, '') -- opener
many('ZADD', relayed, receipts)
write_moves()
if tonumber(old_fence) > tonumber(fence or 0) then call('HSET', meta, 'fence', old_fence) end -- the fences of a job keep rising
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
if has_delayed and poked == 0 then call('LPUSH', poke, '1') end
ring(paused, limit, running)
tell(entry, 'arrive', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
