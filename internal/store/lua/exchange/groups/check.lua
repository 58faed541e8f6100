
-- The check finds what other scripts have changed. Once a second it looks at
-- the next slots, groups and lanes. meta keeps its cursors, and the throttled jobs that it has
-- counted in this pass through the groups and in the last one.
local check = {}
check.at, check.slot_cursor, check.group_cursor, check.lane_cursor, check.counting, check.throttled =
  match(stored.check or '0 0 0 0 0 0', '^(%d+) (%d+) (%d+) (%d+) (%d+) (%d+)$')
check.due = math.abs(ms - check.at) >= 1000

-- With so many lanes all scores stay below 2^53. Lane 0 is kept for the jobs without a group.
local LANE_COUNT = 196608

-- sample_lanes looks at 512 lanes that are spread over all, from an offset on. It returns about how
-- many lanes are in use, and a free one.
local function sample_lanes(offset)
  local fields, used, free = {}, 0, nil
  for i = 1, math.min(512, LANE_COUNT - 1) do fields[i] = 'lane ' .. int((offset + 383 * i) % (LANE_COUNT - 1) + 1) end
  for i, name in ipairs(call('HMGET', groups, unpack(fields))) do
    if name then used = used + 1 else free = free or tonumber(string.sub(fields[i], 6)) end
  end
  return floor(used * LANE_COUNT / #fields), free
end

-- are_lanes_scarce says whether half of all lanes were in use at the last check.
local function are_lanes_scarce() return (check.lanes or tonumber(match(stored.lanes or '0', '^%d+'))) >= LANE_COUNT / 2 end

-- needs_spare_lane says whether the jobs without a group must keep another lane in place of lane 0.
-- In data of release 1.4, any group can have that one.
local function needs_spare_lane() return are_lanes_scarce() and (call('HGET', groups, 'lane 0') or '-') ~= '-' end

-- take_lane gives a group a free lane, and a turn behind all others.
local function take_lane(g, lane)
  last_turn = last_turn + 1
  g.lane, g.low, g.turn = int(lane), lanes_start + lane * lane_size, last_turn
  call('HSET', groups, 'lane ' .. g.lane, g.name)
end

-- check_all does what is due. A difference of the sizes shows at once that slots are stale.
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

  -- check_groups has about 100 groups judged, and their throttled jobs counted.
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

  -- check_lanes looks at 20 lanes. It returns the jobs of a lane that has no group to the inbox.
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
  check.lanes = floor(call('HLEN', groups) / 2) -- right, but for settings and groups without a lane
  local free
  if check.lanes > LANE_COUNT / 16 then check.lanes, free = sample_lanes(0) end
  if free and needs_spare_lane() then
    touch_all({'-'})
    if not known_groups['-'].lane then take_lane(known_groups['-'], free) end
  end
  check_groups()
  check_lanes()
end
