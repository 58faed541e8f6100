-- kindruns: adds a node's counts of completed and failed attempts to the statistics of each kind
-- KEYS  1 kindruns HASH  2 waiting ZSET
-- ARGV  1 period_ms  2 kept_ms (the expiry of the hash)  then 4 per item: kind  completed  failed  run_ms
-- REPLY OK ms
-- AGAIN A repeat would count the attempts twice, so no caller repeats the call.
-- WHY   Operators want to see whether a kind fails more often or runs longer than before. So every 10 s, each node
--       reports what it has counted, and this script adds that to the line of the present period, or begins a new line.
--       historystore/kindruns.go describes the format.
--
--       The hash stays small: it has at most 200 kinds, and keeps 700 bytes of earlier lines for each. If it has 200
--       kinds, a new kind replaces one that has not run for long. The script works on a full Redis.
local MAX_RUN_KINDS, MAX_RUN_BYTES = 200, 700
local period_ms, known_kinds = tonumber(ARGV[1]), call('HLEN', kindruns)
check_keys('ZCARD', waiting)

-- old_kind returns the kind with the oldest report among five random kinds.
local function old_kind()
  local oldest, oldest_at
  for _, kind in ipairs(call('HRANDFIELD', kindruns, 5)) do
    local at = tonumber(match(call('HGET', kindruns, kind), '^%d+') or 0)
    if not oldest or at < oldest_at then oldest, oldest_at = kind, at end
  end
  return oldest
end

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
for i = 3, #ARGV, 4 do
  local text = call('HGET', kindruns, ARGV[i])
  if not text then
    if known_kinds < MAX_RUN_KINDS then known_kinds = known_kinds + 1 else call('HDEL', kindruns, old_kind()) end
  end
  local at, good, bad, run_ms, earlier = match(text or '', '^(%d+) (%d+) (%d+) (%d+)\n(.*)$')
  if not at or floor(at / period_ms) ~= floor(ms / period_ms) then
    good, bad, run_ms = 0, 0, 0
    earlier = match(string.sub(text or '', 1, MAX_RUN_BYTES), '^.*\n') or ''
  end
  local sums = int(good + ARGV[i + 1]) .. ' ' .. int(bad + ARGV[i + 2]) .. ' ' .. int(run_ms + ARGV[i + 3])
  call('HSET', kindruns, ARGV[i], int(ms) .. ' ' .. sums .. '\n' .. earlier)
end
call('PEXPIRE', kindruns, ARGV[2])
return {'OK', int(ms)}
