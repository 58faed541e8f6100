-- link: notes in a queue the other queue of a transfer, and says how much memory is free
-- KEYS  1 meta HASH
-- ARGV  1 field (moved_to or moved_from)  2 queue
-- REPLY OK ms free (bytes below maxmemory; '' if there is none, or the server does not say)
-- AGAIN the same
-- WHY   A call by id finds a job that has moved through these short lists, the newest queue first. The write is made
--       each time, so that a full Redis refuses a transfer before any job leaves. A list keeps the space at its end,
--       which release 1.9 drops: see history_of in deadstore/count.lua.
local MOST_QUEUES = 32
local queues, list = {ARGV[2]}, call('HGET', meta, ARGV[1]) or ' '
for other in string.gmatch(list, '%S+') do
  if other ~= ARGV[2] and #queues < MOST_QUEUES then append(queues, other) end
end
local field = memory_info()
local free = field('maxmemory') - field('used_memory') + field('mem_not_counted_for_evict')

call('HSET', meta, ARGV[1], table.concat(queues, ' ') .. match(list, ' ?$'))
return {'OK', int(ms), field('maxmemory') > 0 and int(math.max(free, 0)) or ''}
