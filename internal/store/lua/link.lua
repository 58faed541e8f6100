-- link: records in one queue of a transfer the name of the other queue, and returns how much memory is free
-- KEYS  1 meta HASH
-- ARGV  1 field (moved_to or moved_from)  2 queue (the other queue)
-- REPLY OK ms free (the bytes left below maxmemory; '' if there is no maxmemory, or the server does not report it)
-- AGAIN A repeat writes the same list again.
-- WHY   After an operator has moved a job to another queue (a transfer: see transfer.go), callers may still ask for the
--       job by its old queue and id. So before a transfer, each of the two queues records the other one in a list of up
--       to 32 names, the newest first. A call by id follows these lists to find the job.
--
--       The script writes even if the list is unchanged, so that a full Redis refuses the transfer before any job has
--       left its queue.
--
--       A space at the end of a list is kept. Release 1.9 drops that space, which reveals a move by that release: see
--       history_of in deadstore/count.lua.
local MOST_QUEUES = 32
local queues, list = {ARGV[2]}, call('HGET', meta, ARGV[1]) or ' '
for other in string.gmatch(list, '%S+') do
  if other ~= ARGV[2] and #queues < MOST_QUEUES then append(queues, other) end
end
local field = memory_info()
local free = field('maxmemory') - field('used_memory') + field('mem_not_counted_for_evict')

call('HSET', meta, ARGV[1], table.concat(queues, ' ') .. match(list, ' ?$'))
return {'OK', int(ms), field('maxmemory') > 0 and int(math.max(free, 0)) or ''}
