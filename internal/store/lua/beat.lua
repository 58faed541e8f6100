-- beat: stores the heartbeat of a session (one life of a node), and returns the heartbeats of other sessions
-- KEYS  1 sessions ZSET  2 condemned ZSET  3 nodes HASH  4 format STRING  5 sweeper STRING
--       6 meta HASH  7 log LIST  8 markers ZSET
-- ARGV  1 session
--       2 all (1: list the last heartbeat of every session)
--       3 info (the node's description as JSON, or '' if it is unchanged)
--       4 bye (1: the session ends)
--       5 major (the major version of the data format)
--       6 drained (1: the node drains because an operator has told it to)
--       7 silent (ms; list only the heartbeats that are at least this old, and the newest eight)
--       8 few (with up to so many sessions, list all heartbeats anyway)
--       9 previous (the time of the session's last heartbeat, or 0)
--       10 earliest (ms; if Redis's clock is before this time, it was set back)
--       11 owner (of a marker, or '')  12 confirmed (as in mark.lua)
--       then the ids of sessions to list in any case
-- REPLY OK ms, followed by:
--         known       1 if the key nodes had this session
--         sweeper     the value of the sweeper's lock
--         beat        the last heartbeat of the lock's holder
--         beats       (session ms ...)
--         drain       1 if the node must drain
--         count       the number of sessions
--         partial     1 if beats leaves sessions out
--         forgot      1 if previous is not the heartbeat that Redis had, as after lost writes
--         marker lost as in mark.lua
--       | LOST ms (the session was declared dead) | FORMAT ms found (the data has another major version)
-- AGAIN A repeat is harmless, because a heartbeat only says that the session is alive now.
-- WHY   Each node calls this script regularly to keep its jobs. If its heartbeats stop, its session is declared dead
--       (condemn.lua), and its jobs run again elsewhere. A session that was declared dead learns that here, and never
--       comes back. With bye, a session marks itself as dead, so that the sweeper looks for jobs that it may still
--       hold.
--
--       To keep the reply small in a large cluster, it lists only the silent sessions, and a few of the newest
--       heartbeats, which show the caller some sessions that are alive. After lost writes, or if the clock was set
--       back, the age of a heartbeat proves nothing, so the reply then lists all sessions.
--
--       drained writes the mark for a drain into meta again, because Redis may have lost the mark, or the node may have
--       a new session.
local session = ARGV[1]
if call('ZSCORE', condemned, session) then return {'LOST', int(ms)} end
local known = call('HEXISTS', nodes, session)
local count, silent = call('ZCARD', sessions), tonumber(ARGV[7])
local partial = silent > 0 and ARGV[2] ~= '1' and count > tonumber(ARGV[8]) and ms >= tonumber(ARGV[10])
local forgot = silent > 0 and ARGV[9] ~= '0' and tonumber(call('ZSCORE', sessions, session) or 0) ~= tonumber(ARGV[9])
local old = ARGV[4] == '1' and longdead() or {}
local kind, lock = call('TYPE', sweeper), false
if (kind.ok or kind) == 'string' then lock = call('GET', sweeper) end
local written = call('GET', format)
if written and match(written, '^[^.]*') ~= ARGV[5] then return {'FORMAT', int(ms), written} end
local mark = 'drain ' .. session
local m = call('HMGET', meta, 'log', mark)
local entry, drain = opened(m[1]), m[2]
local marker, lost = read_marker(ARGV[11], ARGV[12])

call('ZREM', sessions, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
if ARGV[4] == '1' then
  call('ZADD', condemned, ms, session)
  many('ZREM', condemned, old)
  call('ZREM', sessions, session)
  call('HDEL', nodes, session)
  call('HDEL', meta, mark)
  if entry then note(entry, 'bye', session) end
else
  call('ZADD', sessions, ms, session)
  if ARGV[3] ~= '' then call('HSET', nodes, session, ARGV[3]) end
  if known == 0 and ARGV[6] == '1' then drain = call('HSET', meta, mark, '1') end
end
if ARGV[11] ~= '' and not lost then marker = raise_marker(ARGV[11], marker) end
if not written then call('SETNX', format, ARGV[5]) end
tell(entry, 'beat', session, '0')
local holder = lock and string.sub(lock, 23) or ''
local beats = partial and not forgot and call('ZRANGE', sessions, -8, -1, 'WITHSCORES') or {}
partial = #beats > 0 and tonumber(beats[#beats]) <= ms
if partial then
  for _, v in ipairs(call('ZRANGEBYSCORE', sessions, '-inf', int(ms - silent), 'WITHSCORES')) do beats[#beats + 1] = v end
  for i = 13, #ARGV do
    local n, beat = #beats, call('ZSCORE', sessions, ARGV[i])
    if beat then beats[n + 1], beats[n + 2] = ARGV[i], beat end
  end
elseif ARGV[2] == '1' or silent > 0 then
  beats = call('ZRANGE', sessions, 0, -1, 'WITHSCORES')
end
return {'OK', int(ms), known, lock or '', holder ~= '' and call('ZSCORE', sessions, holder) or '', beats, drain and 1 or 0,
  count, partial and 1 or 0, forgot and 1 or 0, int(marker), lost and 1 or 0}
