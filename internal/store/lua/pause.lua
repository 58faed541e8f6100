-- pause: a queue hands out no jobs, or again; or at most so many at a time
-- KEYS  1 waiting ZSET  2 fifo LIST  3 active HASH  4 senders HASH  5 meta HASH  6 wake LIST  7 log LIST
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 paused (1 or 0, '' as it is)  5 most (active at a time, 0 for no
--       limit, '' as it is)  6 who (the field paused keeps the time and the name of the first pause)
-- REPLY OK ms outcome (O) | STALE ms | OLD ms
-- AGAIN the outcome of the first time, and what was set since stays
-- WHY   A claim is one step of Redis and reads both fields there, so one that comes after this step obeys it. The limit is
--       held against the number of active jobs itself: there is no counter that a crash could leave wrong.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local m, running = call('HMGET', meta, 'paused', 'limit', 'log'), call('HLEN', active)
call('ZCARD', waiting) call('LLEN', fifo) call('LLEN', wake)
local entry, paused, limit = opened(m[3]), m[1], m[2]
if ARGV[4] ~= '' then
  paused = ARGV[4] == '1' and (paused or int(ms) .. ' ' .. ARGV[6])
  if entry then note(entry, paused and 'pause' or 'resume') end
end
if ARGV[5] ~= '' then
  limit = ARGV[5] ~= '0' and ARGV[5]
  if entry then note(entry, 'limit', ARGV[5]) end
end

call('ZREM', waiting, '') -- opener
if paused then call('HSET', meta, 'paused', paused) else call('HDEL', meta, 'paused') end
if limit then call('HSET', meta, 'limit', limit) else call('HDEL', meta, 'limit') end
if paused or limit then call('PERSIST', meta) end -- it expires where the queue was removed
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' O')
ring(paused, limit, running)
tell(entry, 'pause', ARGV[1], ARGV[2])
return {'OK', int(ms), 'O'}
