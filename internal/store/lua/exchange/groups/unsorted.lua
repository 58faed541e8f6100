
-- Sorting (sort.lua) can meet a job for which there is no room: all 196,608 lanes are in use, or the lane of its
-- group is full. That job must stay in the inbox, but it must not block the jobs of other groups behind it.
--
-- So a pass begins. Over many calls, it goes once through the inbox and sorts the jobs that do have room, and then
-- keeps sorting new jobs as they arrive. The set unsorted lists the groups of which the pass has left a job in the
-- inbox. The pass also leaves all later jobs of these groups, so that their order holds. When there may be room
-- again, the pass ends, and sorting begins again at the start of the inbox.
--
-- During a pass, the field unsorted of meta is '<cause> <began ms> <score> ...', with the last score that the pass
-- has seen in each range. After the pass, the field has only the cause, until the inbox is empty.
local CAUSE_LANES, CAUSE_ROOM = 'lanes', 'room'

-- set_unsorted stores text in the field unsorted of meta, or deletes the field if text is false.
local function set_unsorted(text)
  if text == stored.unsorted then return end
  stored.unsorted = text
  if text then call('HSET', meta, 'unsorted', text) else call('HDEL', meta, 'unsorted') end
end

-- open_pass returns the current pass, if there is one.
local function open_pass()
  local cause, began, seen = match(stored.unsorted, '^(%a+) (%d+)(.*)$')
  if not cause or not queue.has_unsorted then return end
  local pass = {cause = cause, groups = {}}

  -- ranges are the parts of the inbox in the sorted set waiting. The jobs at the front of a class are read last to
  -- first, as in the function inbox.
  local ranges, next_seen = {}, string.gmatch(seen, '%S+')
  local function add_range(from, to) ranges[#ranges + 1] = {seen = tonumber(next_seen() or from), to = to, front = to < from} end
  for class_ = 0, 9 do
    add_range(rank(class_, 0), class_ * 562949953421312)
    add_range(rank(class_, -1), rank(class_, from_fifo - 1))
    if class_ == usual then add_range(rank(usual, from_fifo - 1), behind - 1) end
  end
  local before_fifo = ranges[2 * usual + 3]

  -- pass.inbox is like the function inbox, but returns only jobs that the pass has not seen yet.
  local list, ranks, range_at, before, stop, first_number = {}, {}, {}, 0, 0, 0
  function pass.inbox(count)
    for _, range in ipairs(ranges) do
      if #list == count then break end
      local from, to, most_ = '(' .. int(range.seen), int(range.to), int(count - #list)
      local found = range.front and call('ZRANGE', waiting, from, to, 'BYSCORE', 'REV', 'LIMIT', '0', most_, 'WITHSCORES')
        or call('ZRANGEBYSCORE', waiting, from, to, 'WITHSCORES', 'LIMIT', '0', most_)
      for i = 1, #found, 2 do
        list[#list + 1] = found[i]
        ranks[found[i]], range_at[#list] = tonumber(found[i + 1]), range
      end
      if range == before_fifo and #list < count then
        before, first_number = #list, math.max((call('HGET', meta, 'lined') or 0) - call('LLEN', fifo), 0)
        for i, id in ipairs(call('LRANGE', fifo, '0', int(count - before - 1))) do list[before + i] = id end
        stop = #list
      end
    end
    return list, before, stop, ranks
  end

  -- pass.mark sets g.left for each of the named groups that is in the set unsorted.
  function pass.mark(names)
    local found = {}
    for i, member in ipairs(#names > 0 and call('SMISMEMBER', unsorted, unpack(names)) or names) do
      if member == 1 then found[#found + 1] = names[i] end
    end
    load_groups(found, stored.group_active, stored.group_rate)
    for i = 1, #found do known_groups[found[i]].left = true end
  end

  -- pass.leave leaves the job at a position of the list in the inbox. A job of fifo moves to the sorted set
  -- waiting, so that it does not hide the jobs behind it.
  function pass.leave(at, name)
    load_groups({name}, stored.group_active, stored.group_rate)
    if not known_groups[name].left then append(pass.groups, name) end
    known_groups[name].left = true
    if range_at[at] then return end
    before_fifo.last_moved = rank_unsorted(list[at], first_number + at - before - 1)
  end

  -- may_have_room says whether it is time to end the pass and sort from the start again. That reads every unsorted
  -- job, so it waits 0.2 ms for each: 20 s for 100,000 jobs. If lanes were lacking, it also waits for a free lane,
  -- for up to another minute, but ends the pass early if many lanes are free.
  local function may_have_room()
    local left, waited = backlog(waiting, fifo, gaps) - call('ZCOUNT', waiting, int(lanes_start), '+inf'), math.abs(ms - began)
    if left <= 0 or waited >= left / 5 + 60000 then return true end
    if pass.cause == CAUSE_ROOM then return waited >= left / 5 end
    local used, free = sample_lanes(floor(ms / 1000))
    return free and (waited >= left / 5 or (LANE_COUNT - used) * 10 >= left)
  end

  -- pass.close stores that the pass has seen the first count jobs of the list, or ends the pass if there may be
  -- room.
  function pass.close(count)
    many('SADD', unsorted, pass.groups)
    for at = 1, count do
      if range_at[at] then range_at[at].seen = ranks[list[at]] end
    end
    before_fifo.seen = before_fifo.last_moved or before_fifo.seen
    if check.due and count == #list and count < 500 and may_have_room() then
      call('UNLINK', unsorted)
      unfinished = true
      return set_unsorted(pass.cause)
    end
    local parts = {pass.cause, began}
    for i = 1, #ranges do parts[i + 2] = int(ranges[i].seen) end
    set_unsorted(table.concat(parts, ' '))
  end
  return pass
end

-- begin_pass starts a pass when the first job finds no room. name is the group of that job.
local function begin_pass(name, cause)
  call('UNLINK', unsorted)
  call('SADD', unsorted, name)
  set_unsorted(cause .. ' ' .. int(ms))
end
