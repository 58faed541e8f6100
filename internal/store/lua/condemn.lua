-- condemn: declares a session dead for ever, because its node has stopped sending heartbeats
-- KEYS  1 sessions ZSET  2 condemned ZSET  3 nodes HASH  4 meta HASH  5 log LIST  6 sweeper STRING
--       7 lost ZSET
-- ARGV  1 session  2 beat (ms; the last heartbeat that the caller has seen)
-- REPLY DONE ms | ALIVE ms (the session has sent a heartbeat since) | ABSENT ms (there is no such session)
-- AGAIN A repeat returns ABSENT.
-- WHY   When a node crashes, its session (one life of a node) must be declared dead before its jobs can run elsewhere.
--       The caller's view may be out of date, so the script compares the last heartbeat once more. A session that has
--       recovered meanwhile stays alive. The jobs are moved later, by reclaim.lua.
--
--       If the dead session holds the sweeper's lock, the script deletes the lock too, so that the next sweeper need
--       not wait until the lock expires.
--
--       The key lost keeps the last heartbeats of dead sessions for a day. The key condemned cannot serve for that,
--       because it also lists the sessions that have ended normally.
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

call('ZREM', sessions, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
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
