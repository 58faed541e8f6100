-- arrive: stores jobs that come from another queue as waiting, delayed or dead. This is step 2 of a transfer
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 cancelled ZSET  10 senders HASH  11 meta HASH  12 wake LIST  13 poke LIST  14 log LIST  15 lines HASH  16 saved HASH
--       17 transfers HASH  18 relayed ZSET  19 completed ZSET  20 unique HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 read_ms (this queue's time just before the caller read the jobs)
--       5 token (identifies the transfer)  6 fence (the last attempt number of the source queue)
--       7 drops (the field receipt_drops of meta, read together with read_ms)  8 keep (1: apply kept_after_repair)
--       then 8 per job: id  state  time  held (the job's unique key as in transfer.go, or '')  body  tries  saved  lines
-- REPLY OK ms outcomes, with one letter per job:
--         O  the job has arrived, in this call or an earlier one
--         I  its id or its unique key is taken in this queue
--       A single L in place of the outcomes says that receipts were deleted, so the caller must read the jobs again.
--       | STALE ms | OLD ms | RETIRED ms (as in enqueue)
-- AGAIN A repeat returns the outcomes of the first call, even if another client sends it.
-- WHY   When an operator moves jobs to another queue (a transfer: see transfer.go), edit.lua parks them in the source
--       queue, and this script stores them in the target queue. Any program may finish a transfer, and several may do
--       so at once. No job may arrive twice, even if it has already run here and was deleted.
--
--       So the script stores a receipt of each outcome in the key relayed, and answers a repeat from that receipt. A
--       receipt stays until 10 minutes after the end of the transfer. A caller that read the jobs more than 5 minutes
--       ago, or before dropreceipts.lua ran, is refused, because its receipts may be gone.
--
--       A full Redis accepts the jobs, because the next step (depart.lua) frees more memory than this step takes.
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

-- receive decides whether one job may enter this queue, plans its writes, and returns its outcome.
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

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
many('ZADD', relayed, receipts)
write_moves()
-- A job's next fence must be higher than the fences that it had in the source queue.
if tonumber(old_fence) > tonumber(fence or 0) then call('HSET', meta, 'fence', old_fence) end
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
if has_delayed and poked == 0 then call('LPUSH', poke, '1') end
ring(paused, limit, running)
tell(entry, 'arrive', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
