-- oldest: returns since when the oldest job of a queue has waited, and how many jobs came and went; reads only
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 gaps SET  5 minutes HASH  6 meta HASH  7 groups HASH  8 turns ZSET
--       9 saved HASH
-- ARGV  none
-- REPLY OK ms since (when the oldest waiting job was enqueued or due, in ms; '' if no job waits)
--       came went (the jobs that were enqueued and that have ended within the last minute)
--       throttled (like since, for the oldest job that its group or a rate holds back)
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   The age of the oldest waiting job shows whether the workers keep up with a queue, so it is part of each
--       description of a queue. That time is stored in the job's body. The script reads it there, so that only numbers
--       leave Redis, and no payloads.
local since = waitingsince(jobs, waiting, fifo, gaps, meta, groups, turns, saved)

-- behind_gaps finds the first job in the list fifo behind a long run of gaps (ids of jobs that were cancelled or
-- removed). Claims drop gaps, so such a run remains in a queue that no node serves. The function uses a binary
-- search. If there are further gaps between the jobs, it may find a later job, or none.
local function behind_gaps()
  local low, high, found = 0, call('LLEN', fifo) - 1, nil
  while low <= high do
    local middle = floor((low + high) / 2)
    local id = call('LRANGE', fifo, int(middle), int(middle))[1]
    if call('SISMEMBER', gaps, id) == 1 then
      low = middle + 1
    else
      found = id
      high = middle - 1
    end
  end
  return found
end

local hidden = not since and call('SCARD', gaps) > 0 and behind_gaps()
if hidden then since = ready_at(saved, hidden, call('HGET', jobs, hidden) or '') end
local came, went = lastminute(minutes)
local throttled = throttled_since(jobs, waiting, meta)
return {'OK', int(ms), since and int(since) or '', int(came), int(went), throttled and int(throttled) or ''}
