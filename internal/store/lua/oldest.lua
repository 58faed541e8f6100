-- oldest: how long the oldest waiting job has waited, and how many came and went; reads only
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 gaps SET  5 minutes HASH  6 meta HASH  7 groups HASH  8 turns ZSET
--       9 saved HASH
-- ARGV  none
-- REPLY OK ms since (enqueued or due, in ms; '' if nothing waits) came went (jobs within the last minute)
--       throttled (since, of the oldest throttled job)
-- AGAIN the same
-- WHY   The bodies stay in Redis; only a number leaves it.
local since = waitingsince(jobs, waiting, fifo, gaps, meta, groups, turns, saved)

-- behind_gaps bisects fifo for the job behind the gaps at its front. They stay there in a queue
-- that nobody serves. If there are further gaps between the jobs, it may find a later job, or none.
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
