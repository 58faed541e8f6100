-- flowstart: stores jobs of a new flow; the last call starts it
-- KEYS  1 record HASH  2 entries HASH  3 open ZSET  4 ids HASH  5 due ZSET  6 poke LIST  7 all ZSET  8 running ZSET
--       9 queues SET  10 meta HASH
-- ARGV  1 age_ms (as in enqueue)  2 uid  3 id  4 total (jobs of the flow; '' unless this is the last call)  5 plan  6 status
--       7 queues (with spaces between them)  then 2 per job: number entry
-- REPLY OK ms | TAKEN ms (another flow has the id) | SHORT ms (Redis has lost jobs of earlier calls) | OLD ms
-- AGAIN OK, and a flow that has started does not change
-- WHY   Nothing runs before the last call, so a start is all or nothing. The first write enters the uid in due: the
--       sweeper deletes the jobs of a client that has died. If Redis is full it refuses this write.
local uid, id, total = ARGV[2], ARGV[3], tonumber(ARGV[4])
if ms - ARGV[1] > 300000 then return {'OLD', int(ms)} end
local started = call('HEXISTS', record, 'revision') == 1
if not started and call('HEXISTS', ids, id) == 1 then return {'TAKEN', int(ms)} end
check_keys('HLEN', entries, meta)
check_keys('ZCARD', open, due, all, running)
check_keys('SCARD', queues)
local poked = call('LLEN', poke) > 0

local values, ranks = {}, {}
for i = 8, #ARGV, 2 do
  values[i - 7] = ARGV[i]
  values[i - 6] = ARGV[i + 1]
  ranks[i - 7] = ARGV[i]
  ranks[i - 6] = ARGV[i]
end
local repeated = #values > 0 and call('HEXISTS', entries, values[1]) == 1
local stored = call('HLEN', entries) + (repeated and 0 or #values / 2)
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
