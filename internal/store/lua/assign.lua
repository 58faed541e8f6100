-- assign: notes which suspect a pull worker holds
-- KEYS  1 suspect STRING  2 sessions ZSET
-- ARGV  1 ended (a lease that the caller knows to be over, or '')  2 lease (the new one)  3 keep_ms
-- REPLY OK ms | HELD ms lease (the one that is noted)
-- AGAIN OK: the new lease is noted already
-- WHY   Each worker name has its own key suspect. All nodes compare it here, so only one of them gives the worker a
--       suspect. The lease is in the slot of its queue, so the caller checks whether it is over. This works on a full Redis.
local ended, lease, keep_ms = ARGV[1], ARGV[2], ARGV[3]
local found = call('GET', suspect)
if found and found ~= ended and found ~= lease then return {'HELD', int(ms), found} end

call('ZREM', sessions, '') -- opener
call('SET', suspect, lease, 'PX', keep_ms)
return {'OK', int(ms)}
