-- pin: obtains or refreshes the lock without a TTL, so that a full Redis cannot evict it
-- KEYS  1 lock STRING  2 deadline STRING
-- ARGV  1 value  2 ttl_ms  3 obtain (1: the lock must be free; 0: it must have this value)
-- REPLY OK | nil (nothing was written)
-- AGAIN A repeated obtain gets nil. A repeated refresh counts the deadline anew.
-- WHY   With a volatile-* policy, a full Redis evicts keys that have a TTL, so the leader would lose its lock again and
--       again. This script stores the lock's end in the key deadline instead, and candidates remove the lock when that
--       time has passed. deadline is '<ms> <value>'. Because it names the lock's value, an old deadline does not apply
--       to a later lock.
local lock, deadline, value, ttl_ms, obtain = KEYS[1], KEYS[2], ARGV[1], ARGV[2], ARGV[3] == '1'
if obtain and redis.call('EXISTS', lock) == 1 then return false end
if not obtain and redis.call('MGET', lock)[1] ~= value then return false end
local now = redis.call('TIME')

redis.call('DEL', deadline) -- a full Redis allows a DEL, and then the rest of the script
redis.call('SET', deadline, string.format('%.0f ', now[1] * 1000 + now[2] / 1000 + ttl_ms) .. value)
return redis.call('SET', lock, value)
