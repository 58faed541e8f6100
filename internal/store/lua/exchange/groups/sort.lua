
-- Enqueues, promotions and recoveries know nothing of groups. They put jobs into fifo and waiting as in a plain
-- queue, and in a grouped queue these jobs are called the inbox. But a claim takes jobs from the lane of a group
-- (see lanes.lua). So before it claims, each exchange moves up to 500 jobs from the inbox to the lanes of their
-- groups, in their order, and gives a new group a free lane. unsorted.lua handles the jobs for which there is no
-- room.

-- inbox returns the first jobs of the inbox, in the order in which a plain queue would run them. It also returns
-- the positions after which the jobs of fifo begin and at which they end, and the scores of the other jobs. Jobs
-- that go to the front of their lanes are listed last to first, so that they end up in their old order.
local function inbox(count)
  local ranked = call('ZRANGEBYSCORE', waiting, '-inf', int(lanes_start - 1), 'WITHSCORES', 'LIMIT', '0', int(count))
  local line = call('LRANGE', fifo, '0', int(count - 1))
  local list, ranks, before = {}, {}, 0
  if #ranked == 0 then return line, 0, #line, ranks end
  local order, run_start = {}, 1
  for i = 1, #ranked / 2 do
    local id, score = ranked[2 * i - 1], tonumber(ranked[2 * i])
    local front = score % 562949953421312 < 281474976710656
    table.insert(order, front and run_start or i, id)
    if not front then run_start = i + 1 end
    if score < tonumber(behind) then before = i end
    ranks[id] = score
  end
  for i = 1, before do list[i] = order[i] end
  for i = 1, #line do list[before + i] = line[i] end
  for i = before + 1, #order do list[#line + i] = order[i] end
  return list, before, before + #line, ranks
end

-- sort_inbox moves up to 500 jobs or 1 MiB from the inbox to their lanes. Released and reclaimed jobs go to the
-- front of their lanes. It stops at the first job that finds no room, and begins a pass (see unsorted.lua). It says
-- whether the inbox is empty now.
local function sort_inbox()
  local pass = stored.unsorted and open_pass()
  local list, before, stop, ranks = (pass and pass.inbox or inbox)(500)
  if #list == 0 and not stored.unsorted then return true end

  -- free_lane returns a free lane for a group, or nothing. If its 2,000 probes fail but a sample shows a free lane,
  -- it sets searching, and the next call will find that lane. Once a job has found no lane at all, later groups get
  -- none, so that they do not overtake it.
  local probes, searching, none_free = 2000, false, pass and pass.cause == CAUSE_LANES
  local function free_lane(name)
    while probes > 0 and not none_free do
      probes = probes - 1
      last_lane = last_lane % (LANE_COUNT - 1) + 1
      if call('HEXISTS', groups, 'lane ' .. int(last_lane)) == 0 then return last_lane end
    end
    if not none_free then
      local _, free = sample_lanes(last_lane)
      searching, none_free, last_lane = free, not free, free and free - 1 or last_lane
    end
    if none_free and name == '-' and call('HEXISTS', groups, 'lane 0') == 0 then return 0 end
  end

  -- give_lane gives a group a free lane, and says whether it has found one.
  local function give_lane(g)
    local lane = free_lane(g.name)
    if lane then take_lane(g, lane) end
    return lane
  end

  -- find_lanes looks up the lanes of the named groups. For a group with a lane and without a head, it only puts the
  -- lane's lowest score into lows, which is cheaper than loading the group. It loads the other groups.
  local lows = {}
  local function find_lanes(names)
    local new, others = {}, {}
    for i = 1, #names do
      if lows[names[i]] == nil then lows[names[i]], new[#new + 1] = false, names[i] end
    end
    if pass then pass.mark(new) end
    for i, record in ipairs(read_fields(groups, new)) do
      local lane = record and match(record, '^(%d+) [%d ]*$')
      if lane == no_lane or pass and known_groups[new[i]] then lane = nil end
      if lane then lows[new[i]] = lanes_start + lane * lane_size else others[#others + 1] = new[i] end
    end
    load_groups(others, stored.group_active, stored.group_rate)
  end

  -- lane_score returns the score for a new job at the front or at the back of the lane's part that begins at low.
  -- It returns nothing if there is no room. It adds a group to changed if the new job may become the group's next
  -- job.
  local fronts, backs, changed = {}, {}, {}
  local function lane_score(name, low, front, is_new)
    local edges = front and fronts or backs
    local edge = edges[low]
    if not edge then
      if front and not is_new then
        edge = call('ZRANGEBYSCORE', waiting, int(low), '+inf', 'WITHSCORES', 'LIMIT', '0', '1')[2]
      elseif not is_new then
        edge = call('ZRANGE', waiting, int(low + lane_part - 1), '-inf', 'BYSCORE', 'REV', 'LIMIT', '0', '1', 'WITHSCORES')[2]
      end
      edge = edge and tonumber(edge) or 0
      local empty = edge < low or edge >= low + lane_part
      if front or empty then changed[#changed + 1] = name end
      edge = empty and low + 4194304 or edge - edge % 2 -- an empty part leaves room for 2^21 jobs in front
      if lane_marks then lane_marks.cut_back(low, not empty and edge, front) end
    end
    edge = edge + (front and -2 or 2)
    if edge < low or edge >= low + lane_part then return end
    edges[low] = edge
    return edge
  end

  local count = math.min(#list, 500)
  local gap = queue.gappy and gapped(gaps, list) or {}
  local scores, length, closed = {}, 0, {}
  local sorted, bytes, slice, stuck = 0, 0, 4, false
  while sorted < count and bytes <= most and not stuck do
    local from = sorted
    local bodies = call('HMGET', jobs, unpack(list, from + 1, math.min(from + slice, count)))
    local names, orders = {}, {}
    for j = 1, #bodies do
      local body = bodies[j] or ''
      names[j], orders[j] = group_of(body)
      bytes = bytes + #body
    end
    find_lanes(names)
    for j = 1, #bodies do
      local at = from + j
      local id, name, inline = list[at], names[j], at > before and at <= stop
      if inline and gap[id] then
        closed[#closed + 1] = id
      else
        local class_, front = usual, false
        if not inline then class_, front = floor(ranks[id] / 562949953421312), ranks[id] % 562949953421312 < 281474976710656 end
        local g, score = not lows[name] and known_groups[name], nil
        if g and id == g.head then
          score = g.low + 2 * class_ + 1
          touch(g)
        elseif not g or not g.left and (g.lane or give_lane(g)) then
          score = lane_score(name, (lows[name] or g.low) + (class_ + 1) * lane_part, front, g and not g.record)
          if score and orders[j] then score = score + 1 end
        end
        if score then
          scores[length + 1] = serial_text(score, '')
          scores[length + 2] = id
          length = length + 2
        elseif pass and not searching then
          lows[name] = false
          pass.leave(at, name)
        else
          stuck = name
          break
        end
      end
      sorted = at
    end
    slice = math.min(slice * 4, 64)
  end
  if sorted < #list or sorted == 500 then unfinished = true end
  touch_all(changed)
  enter_lanes(scores)
  shorten(math.min(sorted, stop) - before, closed)
  write_moves()
  if pass then
    if none_free and #pass.groups > 0 then pass.cause = CAUSE_LANES end
    pass.close(sorted)
  elseif stuck and not searching then
    begin_pass(stuck, none_free and CAUSE_LANES or CAUSE_ROOM)
  elseif stored.unsorted and sorted == #list and sorted < 500 then
    set_unsorted(false)
  end
  return not (unfinished or pass)
end

-- fetch_heads moves the heads (the first jobs of ordered groups) of the touched groups to their lanes, although the
-- inbox is not sorted up to them yet. Otherwise a head that returns for a retry, and so its whole group, would wait
-- until a large inbox is sorted.
local function fetch_heads()
  for _, g in ipairs(touched) do
    local place = g.head and g.running == 0 and whereabouts(g.head)
    local body = (place == waiting or place == fifo) and call('HGET', jobs, g.head)
    if body and (place == waiting or lined(g.head, body)) then
      enter_lanes({int(g.low + 2 * class(body) + 1), g.head})
      if place == fifo then withdraw(g.head, fifo) end
      queue.gappy = true
    end
  end
  write_moves()
end
