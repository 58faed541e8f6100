-- runs: the history of schedules, with the present state of their runs
-- KEYS  1 jobs HASH  2 tries HASH  3 active HASH  4 delayed ZSET  5 dead ZSET  6 completed ZSET  7 cancelled ZSET  8 lines HASH
--       9 fired HASH
-- ARGV  1 wanted (runs of each schedule; further ones follow, up to the newest success)  then per item: the name of a schedule
-- REPLY OK ms schedules, from the first on as far as the bytes go. Each has its ticks and its last success as in fired, and
--       its runs: tick, id, state ('' if unknown), and while its job exists: enqueued ms, ended ms, token, history (the first
--       two lines of tries)
-- AGAIN the same
-- WHY   One call reads many schedules, so that the dashboard can afford to read them often.
local wanted, bytes = tonumber(ARGV[1]), 0

-- state_of returns the state of a job and when it has ended, or the token of an active one.
local function state_of(id, body)
  local token = call('HGET', active, id)
  if token then return 'active', 0, token end
  for i, set in ipairs({completed, dead, cancelled}) do
    local score = call('ZSCORE', set, id)
    if score then return ({'completed', 'dead', 'cancelled'})[i], ended_at(set, tonumber(score), body) end
  end
  return call('ZSCORE', delayed, id) and 'delayed' or 'waiting', 0
end

local function read_run(line)
  local tick, id, recorded = match(line, '^(%d*) ?(%S*) ?(%a*)')
  local body = call('HGET', jobs, id)
  if not body or string.find(options(body), OPT_REMOVED, 1, true) then return {tick, id, recorded} end
  local state, ended, token = state_of(id, body)
  if ended > 0 then token = match(match(call('HGET', lines, id) or '', HEADER_LINE), '%d+ %S+$') end
  local history = state ~= 'completed' and match(call('HGET', tries, id) or '', '^[^\n]*\n?[^\n]*') or ''
  bytes = bytes + #body + #history + 500
  return {tick, id, state, match(body, HEADER_ENQUEUED) or '0', int(ended), token or '', history}
end

local schedules = {}
for i = 2, #ARGV do
  if bytes >= most then break end
  local ticks, listed, success = unpack(call('HMGET', fired, ARGV[i], ARGV[i] .. ' runs', ARGV[i] .. ' success'))
  local runs, has_success = {}, false
  for line in string.gmatch(listed or '', '[^\n]+') do
    if has_success and #runs >= wanted then break end
    local run = read_run(line)
    runs[#runs + 1], has_success = run, has_success or run[3] == 'completed' or run[3] == ''
  end
  schedules[#schedules + 1] = {ticks or '', success or '', runs}
end
return {'OK', int(ms), schedules}
