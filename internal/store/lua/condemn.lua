-- condemn: marks a silent session as dead for ever
-- KEYS  1 sessions ZSET  2 condemned ZSET  3 nodes HASH  4 meta HASH  5 log LIST  6 sweeper STRING
--       7 lost ZSET
-- ARGV  1 session  2 beat (ms, as the caller saw it last)
-- REPLY DONE ms | ALIVE ms (it has beaten since) | ABSENT ms
-- AGAIN ABSENT
-- WHY   Compares the heartbeat once more, so a session that has recovered stays alive. Deletes the sweeper lock of a
--       dead session too, so that its successor need not wait until the lock expires. lost keeps the last heartbeats of
--       dead sessions for a day: condemned also has sessions that ended normally.
local session = ARGV[1]
local beat = call('ZSCORE', sessions, session)
if not beat then return {'ABSENT', int(ms)} end
if tonumber(beat) ~= tonumber(ARGV[2]) then return {'ALIVE', int(ms)} end
local kind, lock = call('TYPE', sweeper), false
if (kind.ok or kind) == 'string' then lock = call('GET', sweeper) end
call('ZCARD', condemned) call('HLEN', nodes)
local entry = opened(call('HGET', meta, 'log'))
local old = longdead()
local forgotten = call('ZRANGEBYSCORE', lost, '-inf', ms - 86400000, 'LIMIT', 0, 100)

call('ZREM', sessions, '') -- opener
call('ZADD', condemned, ms, session)
many('ZREM', condemned, old)
call('ZADD', lost, beat, session)
many('ZREM', lost, forgotten)
call('EXPIRE', lost, 86400)
call('ZREM', sessions, session)
call('HDEL', nodes, session)
call('HDEL', meta, 'drain ' .. session)
if lock and string.sub(lock, 23) == session then call('DEL', sweeper) end
if entry then note(entry, 'condemn', session) end
tell(entry, 'condemn', '-', '0')
return {'DONE', int(ms)}
