-- look: reads some unfinished jobs of a queue, and the facts that show whether the queue advances; reads only
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 completed ZSET  10 cancelled ZSET  11 meta HASH  12 minutes HASH  13 groups HASH  14 turns ZSET  15 timers ZSET
--       16 saved HASH
-- ARGV  1 active_cursor ('' for no search)  2 group_cursor, then per job: id
-- REPLY OK ms meta active_jobs counts (enqueued, ended, started after a long wait) active_cursor group_cursor
--       asked (the jobs named in ARGV, from the first on, until the byte limit is reached) fronts (the jobs that are next
--       in line) peers (some active jobs) found (the candidates of the search). Each job is a list: id place
--       score-or-token header tries freed saved (without the JSON), and for a waiting job that was asked for, the id of
--       the next job of its group
-- AGAIN the same
-- WHY   An operator wants to know why a job does not run, and which jobs are stuck. This script only collects the facts,
--       and judge.go decides. The search leaves out jobs that are too young to be stuck, unless they are suspects.
local old, old_behind_head, old_pause = ms - 900000, ms - 300000, ms - 3600000
local old_unserved = ms - 120000 -- otherModuleAfter in judge.go
local places = {[active] = 'active', [waiting] = 'waiting', [fifo] = 'waiting', [delayed] = 'delayed'}
local bytes = 0

local function first_in_lane(record)
  local lane = match(record or '', '^%d+')
  local low = lane and lanes_start + lane * lane_size
  return low and call('ZRANGEBYSCORE', waiting, int(low), int(low + lane_size - 1), 'LIMIT', '0', '1')[1], lane
end

-- describe returns a job in the form of the reply, and its header. To keep the reply small, it drops the texts of
-- all errors but the last.
local function describe(id)
  local place, score = whereabouts(id)
  if not place then
    local body, ended = call('HGET', jobs, id) or '', 0
    bytes = bytes + #body
    for _, key in ipairs({dead, completed, cancelled}) do
      score = call('ZSCORE', key, id)
      ended = score and ended_at(key, tonumber(score), body) or ended
    end
    return {id, '', int(math.max(ended, 0))}, ''
  end
  local body, record = call('HGET', jobs, id), call('HGET', tries, id) or ''
  local values = has_values(body) and call('HGET', saved, id) or ''
  bytes = bytes + #body + #record + #values
  values = string.gsub(values, '(\n%S+ %S+ )[^\n]*', '%1')
  local header, newest, older = match(body, HEADER_LINE), match(record, '^([^\n]*\n?[^\n]*)(.*)$')
  older = string.gsub(older, ' "[^\n]*', ' ""')
  local name = group_of(body)
  local freed = match(call('HGET', groups, name) or '', '^%d+ %d+ %d+ %d+ %d+ (%d+)')
  local timer = freed == '1' and tonumber(call('ZSCORE', timers, name) or 0) -- no node has judged the group since then
  if timer and timer <= us then freed = int(floor(timer / 1000)) end
  local at = place == active and call('HGET', active, id) or int(floor(score or 0))
  return {id, places[place], at, string.sub(header, 1, 3000), newest .. older, freed or '', values}, header
end

local asked = {}
for i = 3, #ARGV do
  if bytes >= most then break end
  local job, header = describe(ARGV[i])
  local name = group_of(header .. '\n')
  if job[2] == 'waiting' and name ~= '-' then job[8] = first_in_lane(call('HGET', groups, name)) end
  asked[i - 2] = job
end

-- Collect the fronts: the next job of each priority, and the next job of the first groups that are ready or should
-- be ready by now.
local fronts = {}
local function add_front(id)
  if id then fronts[#fronts + 1] = describe(id) end
end
local line = call('LRANGE', fifo, 0, call('SCARD', gaps) > 0 and 499 or 0)
local gap = gapped(gaps, line)
for i = 1, #line do
  if not gap[line[i]] then add_front(line[i]) break end
end
local ranked, ready = call('ZCARD', waiting) > 0, call('ZCARD', turns) > 0
if ranked then add_front(call('ZRANGEBYSCORE', waiting, int(rank(usual, from_fifo)), '(' .. behind, 'LIMIT', '0', '1')[1]) end
for class_ = 0, ranked and 9 or -1 do
  local from, to = int(class_ * 562949953421312), '(' .. int((class_ + 1) * 562949953421312)
  add_front(call('ZRANGEBYSCORE', waiting, from, to, 'LIMIT', '0', '1')[1])
  local name = ready and call('ZRANGEBYSCORE', turns, from, to, 'LIMIT', '0', '1')[1]
  if name then add_front((first_in_lane(call('HGET', groups, name)))) end
end
for _, name in ipairs(call('ZRANGEBYSCORE', timers, '-inf', int(us), 'LIMIT', '0', '10')) do
  add_front((first_in_lane(call('HGET', groups, name))))
end

local searches, peers, found = ARGV[1] ~= '', {}, {}
local active_page = call('HSCAN', active, searches and ARGV[1] or '0', 'COUNT', '200')
bytes = 0
for i = 1, #active_page[2], 2 do
  local id, started = active_page[2][i], halves(active_page[2][i + 1]) / 1000
  if started > old and #peers < 20 and bytes < most then
    peers[#peers + 1] = describe(id)
  elseif started <= old and searches and bytes < 8 * most then
    local job, header = describe(id)
    if started + (match(options(header), READ_TIMEOUT) or 0) < ms then found[#found + 1] = job end
  end
end

-- search_delayed adds candidates among the delayed jobs to found: the job that is due first, and jobs that are put
-- off again and again.
local function search_delayed()
  local ids = call('ZRANGE', delayed, 0, call('HLEN', tries) > 0 and 99 or 0)
  ids[#ids + 1] = call('HGET', meta, 'snoozer') or nil
  bytes = 0
  for i, id in ipairs(ids) do
    local record = bytes < most and call('HGET', tries, id) or ''
    local stalls, unserved = match(record, '^%d+ (%d+) (%d+)')
    bytes = bytes + #record
    if i == 1 or i == #ids or stalls and (tonumber(stalls) >= 2 or unserved ~= '0') then
      local job, header = describe(id)
      local is_unserved = match(unserved or '', '^[1-9]') -- a count that begins with 0 is a count of snoozes
      local is_old = (planned_at(header) or 0) <= (is_unserved and old_unserved or old)
      if is_old or tonumber(stalls or 0) >= 2 then found[#found + 1] = job end
    end
  end
end

-- search_groups scans one page of the groups, and returns the next cursor. It adds a group's next job to found if
-- the group is held, has been paused for long, or has a first job (head) that is delayed or has a record of earlier
-- attempts.
local function search_groups()
  if #call('ZRANGEBYSCORE', waiting, int(lanes_start), '+inf', 'LIMIT', '0', '1') == 0 then return '0' end
  local page = call('HSCAN', groups, ARGV[2], 'COUNT', '500')
  bytes = 0
  for i = 1, #page[2], 2 do
    local name, record, stopped = page[2][i], page[2][i + 1], false
    if string.sub(name, 1, 4) == 'set ' then
      stopped = (tonumber(match(record, '^%S+ %S+ %S+ (%d+)') or '') or ms) <= old_pause
      record = stopped and call('HGET', groups, string.sub(name, 5))
    else
      local hold, rest = match(record, '^%d+ %d+ %d+ %d+ (%d+) %d+(.*)$')
      local head = rest and rest ~= '' and match(rest, '^ %a (%S+)')
      stopped = hold and hold ~= '0' and tonumber(hold) > us or head and call('HEXISTS', tries, head) == 1
        or head and call('ZSCORE', delayed, head)
    end
    local id = stopped and bytes < 8 * most and first_in_lane(record)
    if id then
      local job, header = describe(id)
      if (planned_at(header) or 0) <= old_behind_head then found[#found + 1] = job end
    end
  end
  return page[1]
end

-- search_interrupted adds the jobs to found that the exchange script has noted after three interruptions in a row.
local function search_interrupted()
  for id in string.gmatch(call('HGET', meta, 'interrupted') or '', '%S+') do
    if call('HEXISTS', tries, id) == 1 then found[#found + 1] = describe(id) end
  end
end

local group_cursor = '0'
if searches then
  search_interrupted()
  search_delayed()
  group_cursor = search_groups()
end

-- Sum up the last 15 minutes: jobs enqueued, jobs ended, and starts after a long wait. The sweeper keeps the last
-- of these counts for only 5 minutes.
local counts, fields = {0, 0, 0}, {}
local names, sums = {'enqueued', 'completed', 'dead', 'cancelled', 'expired', 'w7'}, {1, 2, 2, 2, 2, 3}
for back = 0, (#fronts > 0 or #asked > 0) and 14 or -1 do
  for _, name in ipairs(names) do fields[#fields + 1] = int(floor(ms / 60000) - back) .. ' ' .. name end
end
for i, n in ipairs(read_fields(minutes, fields)) do
  local sum = sums[(i - 1) % #names + 1]
  counts[sum] = counts[sum] + (n or 0)
end
return {'OK', int(ms), call('HGETALL', meta), call('HLEN', active), counts, active_page[1], group_cursor, asked, fronts, peers, found}
