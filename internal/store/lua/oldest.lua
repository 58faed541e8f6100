-- oldest: how long the oldest waiting job has waited, and how many came and went; reads only
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 gaps SET  5 minutes HASH  6 meta HASH  7 groups HASH  8 turns ZSET
--       9 saved HASH
-- ARGV  none
-- REPLY OK ms since (enqueued or due, in ms; '' if nothing waits) came went (jobs within the last minute)
--       throttled (since, of the oldest throttled job)
-- AGAIN the same
-- WHY   The bodies stay in Redis; only a number leaves it.
local since = waitingsince(jobs, waiting, fifo, gaps, meta, groups, turns, saved)
local came, went = lastminute(minutes)
local throttled = throttled_since(jobs, waiting, meta)
return {'OK', int(ms), since and int(since) or '', int(came), int(went), throttled and int(throttled) or ''}
