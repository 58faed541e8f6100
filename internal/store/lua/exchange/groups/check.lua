
-- The exchange keeps the counts of groups up to date, but other scripts change jobs without doing so. For example,
-- when an operator removes an active job, its group still counts that job against its limit. So once a second, an
-- exchange also checks the next part of the slots (which say for which group each active job counts), the groups
-- and the lanes, and corrects what it finds. On the way it counts the throttled jobs for operators.
--
-- The field check of meta keeps the time of the last check, the three cursors, and the throttled jobs that were
-- counted in this pass through the groups and in the previous pass.
local check = {}
check.at, check.slot_cursor, check.group_cursor, check.lane_cursor, check.counting, check.throttled =
  match(stored.check or '0 0 0 0 0 0', '^(%d+) (%d+) (%d+) (%d+) (%d+) (%d+)$')
check.due = math.abs(ms - check.at) >= 1000

-- With this many lanes, all scores stay below 2^53, up to which they are exact. Lane 0 is kept for the jobs without
-- a group.
local LANE_COUNT = 196608

-- sample_lanes looks at 512 lanes that are spread over all lanes, beginning at offset. It returns an estimate of
-- how many lanes are in use, and a free lane if it has seen one.
local function sample_lanes(offset)
  local fields, used, free = {}, 0, nil
  for i = 1, math.min(512, LANE_COUNT - 1) do fields[i] = 'lane ' .. int((offset + 383 * i) % (LANE_COUNT - 1) + 1) end
  for i, name in ipairs(call('HMGET', groups, unpack(fields))) do
    if name then used = used + 1 else free = free or tonumber(string.sub(fields[i], 6)) end
  end
  return floor(used * LANE_COUNT / #fields), free
end

-- are_lanes_scarce says whether at least half of all lanes were in use at the last check.
local function are_lanes_scarce() return (check.lanes or tonumber(match(stored.lanes or '0', '^%d+'))) >= LANE_COUNT / 2 end

-- needs_spare_lane says whether the jobs without a group must keep another lane in place of lane 0. That is needed
-- if lanes are scarce and a group has lane 0, which is possible in data that release 1.4 has written.
local function needs_spare_lane() return are_lanes_scarce() and (call('HGET', groups, 'lane 0') or '-') ~= '-' end

-- take_lane gives a group a free lane, and a turn behind all others.
local function take_lane(g, lane)
  last_turn = last_turn + 1
  g.lane, g.low, g.turn = int(lane), lanes_start + lane * lane_size, last_turn
  call('HSET', groups, 'lane ' .. g.lane, g.name)
end

-- check_all runs the check if it is due. If there are more slots than active jobs, some slots must be stale, so it
-- checks the slots at once.
local function check_all()
  if not check.due and slot_count <= queue.running then return end

  -- check_slots frees the slots of jobs that are no longer active.
  local function check_slots()
    local page = call('HSCAN', slots, check.slot_cursor, 'COUNT', '500')
    local some, lost = {}, {}
    for i = 1, #page[2], 2 do
      if not string.find(page[2][i], ' ', 1, true) then some[#some + 1] = page[2][i] end
    end
    for i, token in ipairs(read_fields(active, some)) do
      if not token then lost[#lost + 1] = some[i] end
    end
    free_slots(lost)
    check.slot_cursor = page[1]
    if slot_count > queue.running and (check.slot_cursor ~= '0' or #lost > 0) then unfinished = true end
  end

  -- check_groups marks the next 100 or so groups, so that store_groups judges them and counts their throttled jobs.
  local function check_groups()
    local page, names = call('HSCAN', groups, check.group_cursor, 'COUNT', '200'), {}
    for i = 1, #page[2], 2 do
      if not string.find(page[2][i], ' ', 1, true) then names[#names + 1] = page[2][i] end
      local lane = match(page[2][i], '^passed (%d+)') -- bookmarks of an earlier generation can outlast their lane
      if lane and call('HEXISTS', groups, 'lane ' .. lane) == 0 then call('HDEL', groups, page[2][i]) end
    end
    touch_all(names)
    for i = 1, #names do known_groups[names[i]].counted = true end
    check.group_cursor = page[1]
  end

  -- check_lanes looks at the next 20 lanes. If a lane has jobs but belongs to no group, it returns these jobs to
  -- the inbox, from where they are sorted again.
  local function check_lanes()
    local lane, lost, classes = tonumber(check.lane_cursor), {}, {}
    for _ = 1, 20 do
      local score = call('ZRANGEBYSCORE', waiting, int(lanes_start + lane * lane_size), '+inf', 'WITHSCORES', 'LIMIT', '0', '1')[2]
      if not score then
        lane = 0
        break
      end
      lane = floor((score - lanes_start) / lane_size)
      if call('HEXISTS', groups, 'lane ' .. int(lane)) == 0 then
        local last_score = int(lanes_start + (lane + 1) * lane_size - 1)
        local list = call('ZRANGEBYSCORE', waiting, score, last_score, 'WITHSCORES', 'LIMIT', '0', int(500 - #lost))
        for i = 1, #list, 2 do
          lost[#lost + 1] = list[i]
          classes[#classes + 1] = class_in_lane(tonumber(list[i + 1]))
        end
        if #lost == 500 then break end
      end
      lane = lane + 1
    end
    check.lane_cursor = int(lane)
    if #lost == 0 then return end
    withdraw_all(lost, waiting)
    write_moves() -- the old and the new place can be the same key
    admit(lost, classes)
    write_moves()
    check.at, unfinished = '0', true
  end

  check_slots()
  if not check.due then return end
  check.at = int(ms)
  check.lanes = floor(call('HLEN', groups) / 2) -- an estimate: each group with a lane has two fields
  local free
  if check.lanes > LANE_COUNT / 16 then check.lanes, free = sample_lanes(0) end
  if free and needs_spare_lane() then
    touch_all({'-'})
    if not known_groups['-'].lane then take_lane(known_groups['-'], free) end
  end
  check_groups()
  check_lanes()
end
