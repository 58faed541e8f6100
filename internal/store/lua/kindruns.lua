-- kindruns: adds what a node has counted to the recent runs of some kinds
-- KEYS  1 kindruns HASH  2 waiting ZSET
-- ARGV  1 period_ms  2 kept_ms  then 4 per item: kind  completed  failed  run_ms
-- REPLY OK ms
-- AGAIN counts twice, so nobody repeats it
-- WHY   kindruns.go has the format. A new kind in a full hash replaces the oldest of a sample. It works when Redis is full.
local MAX_RUN_KINDS, MAX_RUN_BYTES = 200, 700
local period_ms, known_kinds = tonumber(ARGV[1]), call('HLEN', kindruns)
check_keys('ZCARD', waiting)

local function old_kind()
  local oldest, oldest_at
  for _, kind in ipairs(call('HRANDFIELD', kindruns, 5)) do
    local at = tonumber(match(call('HGET', kindruns, kind), '^%d+') or 0)
    if not oldest or at < oldest_at then oldest, oldest_at = kind, at end
  end
  return oldest
end

call('ZREM', waiting, '') -- opener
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
