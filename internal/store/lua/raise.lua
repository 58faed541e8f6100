-- raise: gives the holder of the sweeper's lock a new epoch, which is higher than all earlier epochs
-- KEYS  1 sweeper STRING  2 epoch STRING  3 sessions ZSET  4 nodes HASH  5 meta HASH  6 log LIST
-- ARGV  1 lock (its whole value)  2 seen (the highest epoch for which a queue has refused the caller, or 0)
-- REPLY OK epoch | LOST ms (the caller no longer holds the lock)
-- AGAIN A repeat returns OK with a higher epoch.
-- WHY   A sweeper that was suspended may keep working after another node was elected. So each sweeper gets a number,
--       its epoch, and a queue refuses an epoch that is lower than one that it has seen.
--
--       The new epoch is Redis's time in µs, raised if necessary above the last epoch and above seen. So it rises even
--       if Redis has lost the last epoch.
--
--       Because this script runs at each election, it also cleans up: it deletes the drain marks and node descriptions
--       that have no session, as they remain after Redis has lost data.
local kind = call('TYPE', sweeper)
if (kind.ok or kind) ~= 'string' or call('GET', sweeper) ~= ARGV[1] then return {'LOST', int(ms)} end
local last = tonumber(call('GET', epoch) or 0) or 0
local names = call('HLEN', nodes) <= 2000 and call('HKEYS', nodes) or {}
local lost, marks, stale = {}, call('HKEYS', meta), {}
local entry = opened(call('HGET', meta, 'log'))
for i = 1, #names do
  if #lost < 900 and not call('ZSCORE', sessions, names[i]) then lost[#lost + 1] = names[i] end
end
for i = 1, #marks do
  local session = match(marks[i], '^drain (.+)')
  if session and not call('ZSCORE', sessions, session) then stale[#stale + 1] = marks[i] end
end

call('ZREM', sessions, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
local value = math.max(us, last + 1, ARGV[2] + 1)
call('SET', epoch, int(value))
if #lost > 0 then call('HDEL', nodes, unpack(lost)) end
many('HDEL', meta, stale)
if entry then note(entry, 'raise', string.sub(ARGV[1], 23)) end
tell(entry, 'raise', '-', int(value))
return {'OK', int(value)}
