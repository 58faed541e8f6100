-- retire: marks an empty queue as removed, and deletes its keys or lets them expire in an hour
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 holders HASH
--       9 senders HASH  10 dead ZSET  11 completed ZSET  12 cancelled ZSET  13 cancels SET  14 meta HASH  15 minutes HASH
--       16 wake LIST  17 poke LIST  18 log LIST  19 unique HASH  20 results HASH  21 progress HASH  22 lines HASH
--       23 groups HASH  24 turns ZSET  25 timers ZSET  26 slots HASH  27 relayed ZSET  28 adds HASH  29 ties ZSET  30 unsorted SET
--       31 saved HASH  32 output HASH  33 texts ZSET
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)
-- REPLY OK ms outcome (O: the queue is marked; H: it still has jobs, and nothing has changed) | STALE ms | OLD ms
-- AGAIN A repeat with the same turn returns the outcome of the first call: see refused in prelude.lua.
-- WHY   To remove a queue, a client must take its name out of the registry of queues. No job may arrive meanwhile, or
--       it would be in a queue that is not registered. On a Redis Cluster the registry is in another hash slot, so this
--       script cannot change it. Instead it sets the mark retired, and while the mark exists, an enqueue stores
--       nothing. restore.lua undoes that.
--
--       Some keys are still needed for a while: the last turns of clients for 20 minutes, receipts for 10 minutes, the
--       sessions that are gone, and the mark itself. An hour is longer than all of these. If jobs have moved from this
--       queue to others, meta does not expire, because calls by id use it to follow these jobs.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local m = call('HMGET', meta, 'retired', 'log', 'moved_to')
local holds = call('HLEN', jobs) + call('HLEN', active) + backlog(waiting, fifo, gaps) + call('ZCARD', delayed)
  + call('ZCARD', dead) + call('ZCARD', completed) + call('ZCARD', cancelled)
call('LLEN', fifo) call('SCARD', gaps) call('ZCARD', waiting) call('HLEN', tries) call('HLEN', holders) call('SCARD', cancels) call('HLEN', minutes) call('LLEN', wake) call('LLEN', poke)
call('HLEN', unique) call('HLEN', results) call('HLEN', progress) call('HLEN', lines)
check_keys('HLEN', groups, slots, adds, saved, output)
check_keys('SCARD', unsorted)
check_keys('ZCARD', turns, timers, relayed, ties, texts)
local entry, outcome = opened(m[2]), holds > 0 and 'H' or 'O'
local sets = {tries, holders, senders, cancels, meta, minutes, wake, poke, relayed}

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
if outcome == 'O' then
  call('HSET', meta, 'retired', '1')
  call('HDEL', meta, 'paused', ALL_SETTINGS)
  call('HDEL', meta, 'grouped', 'full', 'freed', 'turn', 'lane', 'check', 'alarm', 'throttled')
  call('HDEL', meta, 'ordered', 'unread', 'lanes', 'unsorted', 'rate_fence', 'saves', 'outputs', 'interrupted')
  clear_fifo()
  write_moves()
  call('UNLINK', unique, results, progress, lines, groups, turns, timers, slots, adds, ties, unsorted, saved, output, texts)
  if entry and not m[1] then note(entry, 'retire') end
end
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. outcome)
if outcome == 'O' then
  for i = 1, #sets do
    if sets[i] ~= meta or not m[3] then call('EXPIRE', sets[i], 3600) end
  end
end
tell(entry, 'retire', ARGV[1], ARGV[2])
return {'OK', int(ms), outcome}
