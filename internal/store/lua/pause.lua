-- pause: pauses or resumes a queue, or sets its limit of active jobs
-- KEYS  1 waiting ZSET  2 fifo LIST  3 active HASH  4 senders HASH  5 meta HASH  6 wake LIST  7 log LIST
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 paused (1 pauses, 0 resumes, '' changes nothing)
--       5 most (the limit of active jobs; 0 is no limit, '' changes nothing)
--       6 who (the operator's name. If the queue is already paused, the time and name of the first pause stay)
-- REPLY OK ms outcome (O) | STALE ms | OLD ms
-- AGAIN A repeat with the same turn returns the outcome of the first call, and does not undo later changes.
-- WHY   An operator stops or slows down a queue on all nodes at once. The nodes need not be told: the script only
--       writes the fields paused and limit of meta, and each claim reads both in its own atomic step. So every claim
--       after this call obeys them. If jobs can start again, the script wakes a node.
--
--       A claim compares the limit with the size of the hash active. There is no separate counter that a crash could
--       leave wrong.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local m, running = call('HMGET', meta, 'paused', 'limit', 'log'), call('HLEN', active)
-- These reads fail if a key has the wrong type, before anything is written.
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

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
if paused then call('HSET', meta, 'paused', paused) else call('HDEL', meta, 'paused') end
if limit then call('HSET', meta, 'limit', limit) else call('HDEL', meta, 'limit') end
if paused or limit then call('PERSIST', meta) end -- meta has an expiry if the queue was removed
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' O')
ring(paused, limit, running)
tell(entry, 'pause', ARGV[1], ARGV[2])
return {'OK', int(ms), 'O'}
