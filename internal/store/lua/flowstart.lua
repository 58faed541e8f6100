-- flowstart: stores the jobs of a new flow, in one or several calls. The last call starts the flow
-- KEYS  1 record HASH  2 entries HASH  3 open ZSET  4 ids HASH  5 due ZSET  6 poke LIST  7 all ZSET  8 running ZSET
--       9 queues SET  10 meta HASH
-- ARGV  1 age_ms (as in enqueue)  2 uid  3 id  4 total (jobs of the flow; '' unless this is the last call)  5 plan  6 status
--       7 queues (with spaces between them)  8 from_ms  9 until_ms (both '', unless the client has guessed Redis's
--       time for plan and status: the guess is right if the time is in this range)  then 2 per job: number entry
-- REPLY OK ms | TAKEN ms (another flow has the id) | SHORT ms (Redis has lost jobs of earlier calls) | OLD ms
--       | ASK ms (the guess is wrong, or Redis has been emptied: nothing is stored, and the client must prepare the start)
-- AGAIN A repeat returns OK, and does not change a flow that has started.
-- WHY   A flow can have more jobs than fit into one call, and its client can die between two calls. Yet a start must be
--       all or nothing. So the earlier calls only store jobs. The last call checks that all jobs are there, writes the
--       flow's record, and wakes the sweeper, which enqueues the first steps.
--
--       The first write enters the flow's uid into the key due, for an hour from now if more calls must follow. If the
--       last call never comes, the sweeper finds the uid there and deletes the stored jobs. A full Redis refuses this
--       write, so nothing is stored.
local uid, id, total = ARGV[2], ARGV[3], tonumber(ARGV[4])
local started = call('HEXISTS', record, 'revision') == 1
local is_first = call('HLEN', meta) == 0
local has_guessed = ARGV[8] ~= '' and not started
if has_guessed and (is_first or ms < ARGV[8] + 0 or ms > ARGV[9] + 0) then return {'ASK', int(ms)} end
if ms - ARGV[1] > 300000 then return {'OLD', int(ms)} end
if not started and call('HEXISTS', ids, id) == 1 then return {'TAKEN', int(ms)} end
local stored = call('HLEN', entries)
check_keys('ZCARD', open, due, all, running)
call('SCARD', queues)
local poked = call('LLEN', poke) > 0

local values, ranks = {}, {}
for i = 10, #ARGV, 2 do
  values[i - 9] = ARGV[i]
  values[i - 8] = ARGV[i + 1]
  ranks[i - 9] = ARGV[i]
  ranks[i - 8] = ARGV[i]
end
local repeated = stored > 0 and #values > 0 and call('HEXISTS', entries, values[1]) == 1
if not repeated then stored = stored + #values / 2 end
if not started and total and stored ~= total then return {'SHORT', int(ms)} end

if not started then
  call('ZADD', due, int(total and ms or ms + 3600000), uid)
  many('HSET', entries, values)
  many('ZADD', open, ranks)
end
if not started and total then
  local order = int(call('HINCRBY', meta, 'started', 1))
  call('HSET', record, 'id', id, 'plan', ARGV[5], 'status', ARGV[6], 'state', 'running', 'order', order, 'revision', uid)
  call('HSET', ids, id, uid)
  call('ZADD', all, order, uid)
  call('ZADD', running, order, uid)
  for name in string.gmatch(ARGV[7], '%S+') do call('SADD', queues, name) end
  if not poked then call('LPUSH', poke, '1') end
end
return {'OK', int(ms)}
