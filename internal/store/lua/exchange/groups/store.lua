
-- In a queue with groups, the earlier steps of an exchange change the groups mostly in Lua tables: their active
-- jobs, rates and turns. This last part writes them back to Redis. Each group that was touched goes into turns if
-- it can start a job, or into timers if it must wait.
--
-- No script runs by itself when a rate or a hold allows the next job. So the reply also tells the node when it must
-- call again. The end of this file calls all steps of a grouped queue.

-- text_of is int for a value that may be text already.
local function text_of(value)
  if value == 0 then return '0' elseif value == 1 then return '1' end
  return type(value) == 'string' and value or int(value)
end

-- store_groups judges the touched groups once more, and writes what has changed.
local function store_groups()
  -- timer_of returns the score in timers of a group that is not ready, or nothing if only the arrival or the end of
  -- a job can change its state. An idle group gets a timer for when its token bucket is full, because its record
  -- can then be deleted.
  local function timer_of(g, state)
    if state == 'blocked' then return blocked_score end
    if state == 'paused' then return paused_score end
    if state == 'held' or state == 'rate' then return int(math.max(g.hold, token_at(g))) end
    if state == 'idle' and g.full > us then return int(g.full) end
  end

  local unused = {}
  local function free_lane(g)
    append(unused, 'lane ' .. g.lane)
    for part = 1, lane_marks and 10 or 0 do append(unused, 'passed ' .. g.lane .. ' ' .. part) end
    g.lane = nil
  end

  -- give_up_lane frees the lane of a group that has no jobs, and is only stored for its partly used rate or its
  -- hold. It does so only if half of all lanes are in use. If three quarters are in use, the check continues at
  -- once, to find more such groups.
  local function give_up_lane(g)
    if not are_lanes_scarce() then return end
    free_lane(g)
    if g.counted and check.lanes >= LANE_COUNT * 0.75 then check.at, unfinished = '0', true end
  end

  -- record_of returns the record of a group for the hash groups, or nothing if the group needs none. waits says
  -- whether the group has a waiting job.
  local function record_of(g, state, waits)
    if g.full <= us then g.full = 0 end
    if g.hold <= us then g.hold = 0 end
    if not (waits or g.head or g.running > 0 or g.name == '-' and g.lane and needs_spare_lane()) then
      if not (g.hold > 0 or g.full > 0) then return end
      if g.lane then give_up_lane(g) end
    end
    if state ~= 'ready' and state ~= 'idle' then
      g.freed = '1'
    elseif g.freed == '1' then
      g.freed = int(ms)
    end
    return (g.lane or no_lane) .. ' ' .. text_of(g.turn) .. ' ' .. text_of(g.starts) .. ' ' .. text_of(g.full) .. ' ' .. text_of(g.hold) .. ' ' .. g.freed
      .. (g.head and ' ' .. g.order .. ' ' .. g.head or '')
  end

  -- note_oldest stores in meta which lane has the oldest throttled job. It stores the lane and not the time, so
  -- that readers take the age from a job that still waits.
  local function note_oldest(lanes)
    if #lanes == 0 then return end
    local oldest, bytes, best = throttled_since(jobs, waiting, meta), 0, nil
    for i = 1, #lanes do
      if bytes >= most then break end
      local since, size = lane_since(jobs, waiting, lanes[i])
      if since and (not oldest or since < oldest) then oldest, best = since, lanes[i] end
      bytes = bytes + size
    end
    if best then call('HSET', meta, 'oldest_lane', best) end
  end

  local throttled_lanes = {}
  local records, places, not_ready, times, untimed, slot_counts, uncounted = {}, {}, {}, {}, {}, {}, {}
  for i = 1, #touched do
    local g = touched[i]
    local name = g.name
    if g.passed then g.page = nil end
    local state, id, score = judge_group(g)
    local timer = state ~= 'ready' and timer_of(g, state)
    local place = state == 'ready' and int(turn_score(g, score))
    if place then append(places, place, name) else append(not_ready, name) end
    if timer then append(times, timer, name) elseif queue.timed then append(untimed, name) end
    if g.running > 0 then
      append(slot_counts, 'active ' .. name, place and text_of(g.running) .. ' ' .. text_of(g.weight) .. ' ' .. place or text_of(g.running))
    elseif g.counter then
      append(uncounted, 'active ' .. name)
    end
    local is_stored = g.lane or g.record
    local record = is_stored and record_of(g, state, id)
    if is_stored and not record then
      append(unused, name)
      if g.lane then free_lane(g) end
    elseif record and record ~= g.record then
      append(records, name, record)
    end
    if g.counted and id and (state ~= 'ready' or stored.rate) then append(throttled_lanes, g.lane) end
    if g.counted and id and state ~= 'ready' then
      check.counting = check.counting + call('ZCOUNT', waiting, int(g.low), int(g.low + lane_size - 1))
    end
  end
  if slot_count > 0 and slot_count ~= stored.slot_count then append(slot_counts, slot_counter, int(slot_count)) end
  many('HSET', groups, records)
  many('HDEL', groups, unused)
  many('ZADD', turns, places)
  many('ZREM', turns, not_ready)
  many('ZADD', timers, times)
  many('ZREM', timers, untimed)
  many('HSET', slots, slot_counts)
  many('HDEL', slots, uncounted)
  if slot_count <= 0 and stored.slot_count > 0 then call('UNLINK', slots) end
  note_oldest(throttled_lanes)
end

-- store_queue writes the fields of meta. It returns whether all jobs are throttled, in how many ms the session must
-- call again, and the cause: 'rate' if time alone will free a job, and else 'groups'. A queue that has no jobs,
-- groups or rate any more becomes a plain queue again.
local function store_queue()
  -- keep_alarm returns in how many ms this session must call again. at is the time (µs) of the next timer. It would
  -- be a waste if all nodes called at that time. So only one session, which the field alarm of meta names, calls
  -- for the timer, and at least once a second. The other sessions stand by, and call after a second, in case that
  -- session dies.
  local function keep_alarm(at, fields)
    local alarm_at, keeper = match(stored.alarm or '0 -', '^(%d+) (%S+)$')
    local mine = keeper == session and session ~= NO_SESSION
    if session ~= NO_SESSION and not gone then at = math.min(at, us + 999999) end
    local needed = at < us + 1000000 and (mine or at < tonumber(alarm_at) or tonumber(alarm_at) < us - 100000)
    if needed and session ~= NO_SESSION and not gone and ARGV[ARG_MODE] ~= MODE_BYE then
      append(fields, 'alarm', int(math.max(at, us)) .. ' ' .. session)
      return unfinished and 0 or math.max(math.ceil((at - us) / 1000), 5)
    end
    if mine then append(fields, 'alarm', '0 -') end
    if needed then ring(false, false, 0) end -- wake another session, which takes the alarm
    queue.standby = 1
    return 1000
  end

  -- count_throttled adds the figures for operators to fields: the numbers of throttled jobs, blocked groups and
  -- paused groups. The field lanes is '<in use> <all> <jobs that have found no room> <cause>'.
  local function count_throttled(fields)
    if check.group_cursor == '0' then check.throttled, check.counting = check.counting, 0 end
    -- The queue's rate counts as the cause for 100 ms after it has freed a job.
    local rated = tonumber(stored.freed or 0) > ms - 100
    local held_back = rated and backlog(waiting, fifo, gaps) or check.throttled
    local blocked_count = call('ZCOUNT', timers, blocked_score, blocked_score)
    local paused_count = call('ZCOUNT', timers, paused_score, paused_score)
    append(fields, 'throttled', text_of(held_back) .. ' ' .. int(blocked_count) .. ' ' .. int(paused_count))
    local left = stored.unsorted and backlog(waiting, fifo, gaps) - call('ZCOUNT', waiting, int(lanes_start), '+inf') or 0
    append(fields, 'lanes', table.concat({int(check.lanes), int(LANE_COUNT), int(left), match(stored.unsorted or '-', '^%S+')}, ' '))
  end

  if check.due and not stored.rate and queue.running == 0 and call('EXISTS', groups, waiting, fifo, delayed) == 0 then
    call('HDEL', meta, 'grouped', 'full', 'freed', 'turn', 'lane', 'check', 'alarm', 'throttled', 'oldest_lane', 'lanes', 'unsorted', 'rate_fence')
    call('UNLINK', turns, timers, slots, unsorted)
    return true, '1000', 'groups'
  end
  local fields = {}
  local any, at = call('ZCARD', turns) > 0, tonumber(call('ZRANGE', timers, '0', '0', 'WITHSCORES')[2] or paused_score)
  if #touched > 0 or last_lane ~= tonumber(stored.lane or 0) then
    append(fields, 'turn', int(last_turn))
    append(fields, 'lane', int(last_lane))
  end
  if queue_bucket.every > 0 then append(fields, 'full', int(queue_bucket.full)) end
  if not queue_has_token() then
    stored.freed = math.ceil(token_at(queue_bucket) / 1000)
    append(fields, 'freed', int(stored.freed))
    at = any and token_at(queue_bucket) or at
    any = false
  end
  if check.due then count_throttled(fields) end
  if check.due or check.slot_cursor ~= match(stored.check, '^%d+ (%d+)') then
    local cursors = check.slot_cursor .. ' ' .. check.group_cursor .. ' ' .. check.lane_cursor
    append(fields, 'check', table.concat({check.at, cursors, text_of(check.counting), text_of(check.throttled)}, ' '))
  end
  local again = keep_alarm(unfinished and us or at, fields)
  many('HSET', meta, fields)
  return not any, int(again), at < tonumber(paused_score) and 'rate' or 'groups'
end

-- The steps of a grouped queue, in their order.
free_slots(stopped_ids, queue.holds)
if not stored.turn and queue.running > 0 then adopt_active_jobs() end -- no group has had a turn yet
check_all()
local all_sorted = sort_inbox()
if queue.timed then touch_all(call('ZRANGEBYSCORE', timers, '-inf', int(us), 'LIMIT', '0', '200')) end
if not all_sorted then fetch_heads() end
local picked = pick(wanted)
-- The unsorted rest of the inbox may have a job for the caller.
if unfinished and #picked.passed > 0 then picked.more = picked.more or MORE_TO_READ end
store_groups()
if lane_marks then lane_marks.store() end
picked.throttled, picked.again, picked.cause = store_queue()
queue.ranked = true
return reply(queue, verdicts, picked)
