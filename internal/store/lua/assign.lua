-- assign: records which suspect job a pull worker holds, unless the worker already holds another
-- KEYS  1 suspect STRING  2 sessions ZSET
-- ARGV  1 ended (a lease that the caller knows to be over, or '')  2 lease (on the new suspect)  3 keep_ms
-- REPLY OK ms | HELD ms lease (the worker's recorded lease; nothing was changed)
-- AGAIN A repeat returns OK, because the new lease is already recorded.
-- WHY   A suspect is a job that was running during two crashes, and may be their cause. A pull worker may hold only one
--       suspect at a time, but it can ask any node for jobs. So each worker name has its own key suspect, which all
--       nodes compare and set here in one step.
--
--       The script cannot check whether the recorded lease is over, because on a Redis Cluster that lease is in the
--       hash slot of its queue. After HELD, the caller checks that, and passes a finished lease as the argument ended.
--       The script works on a full Redis.
local ended, lease, keep_ms = ARGV[1], ARGV[2], ARGV[3]
local found = call('GET', suspect)
if found and found ~= ended and found ~= lease then return {'HELD', int(ms), found} end

call('ZREM', sessions, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
call('SET', suspect, lease, 'PX', keep_ms)
return {'OK', int(ms)}
