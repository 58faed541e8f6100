
-- In a queue with groups, the next job of a group may be of a kind that the caller may not take. The claim then
-- looks further back in that group's lane. As in a queue without groups, it leaves bookmarks, so that later claims
-- need not read the same jobs again: see exchange/bookmarks.lua. Each part of a lane (one for each priority) is a
-- range with its own bookmarks. The field 'passed <lane> <part>' of groups stores them as '<generation>
-- <bookmarks>'.
--
-- A lane reuses the scores of jobs that have left its ends. Old bookmarks would be wrong for the new jobs there, so
-- sorting first cuts the bookmarks back.
--
-- A queue that starts to use bookmarks again begins a new generation, which makes all older bookmarks invalid. The
-- field passed of meta begins with the present generation. Release 1.7 has stored two more numbers there, which
-- mean nothing.

-- open_lane_marks returns the functions that read and write these bookmarks. Call it before the inbox is sorted. If
-- the queue has no bookmarks yet, call it after that.
local function open_lane_marks()
  local stored_generation = match(stored.passed or '', '^%d+')
  local generation = stored_generation or int(us)
  local marks = {}

  -- marks.read returns the bookmarks of the part that contains a score, or false if there are none. The name of
  -- their field follows.
  function marks.read(score)
    local field = fmt('passed %d %d', floor((score - lanes_start) / lane_size), floor(score % lane_size / lane_part))
    local its_generation, text = match(call('HGET', groups, field) or '', '^(%d+) (.*)$')
    return its_generation == generation and text, field
  end

  function marks.write(field, old, new)
    if new == old then return end
    if new then call('HSET', groups, field, generation .. ' ' .. new) else call('HDEL', groups, field) end
  end

  -- marks.cut_back is called before jobs join the part that begins at start, and shrinks the bookmarks to the jobs
  -- that are still there. edge is the even score of the part's first job if is_front is set, and else of its last
  -- job. It is false if the part is empty.
  function marks.cut_back(start, edge, is_front)
    local old, field = marks.read(start)
    if not old then return end
    local low, high, rest = match(old, '^(%d+) (%d+)(.*)$')
    if edge and is_front then low = int(math.max(tonumber(low), edge)) end
    if edge and not is_front then high = int(math.min(tonumber(high), edge + 1)) end
    marks.write(field, old, edge and low .. ' ' .. high .. rest)
  end

  -- marks.store stores the generation at the end of the call. Once no job waits, it deletes the generation, so that
  -- the queue stops paying for bookmarks.
  function marks.store()
    if check.due and call('EXISTS', waiting) == 0 then return call('HDEL', meta, 'passed') end
    if not stored_generation then call('HSET', meta, 'passed', generation) end
  end
  return marks
end
local lane_marks = stored.passed and open_lane_marks()

-- new_lane_walker is new_walker for the lanes of groups. g.range is the part of the lane that the walk of the group
-- g has reached.
local function new_lane_walker(left, passed)
  local walker, walked = new_walker(queue, left, passed), {}
  local in_order -- a group whose order has stopped the claim

  local function open_part(g, score)
    lane_marks = lane_marks or open_lane_marks()
    local old, field = lane_marks.read(score)
    g.range = walker.open(old, score, score - score % lane_part + lane_part - 1)
    g.range.is_lane, g.range.old, g.range.field = true, old, field
  end

  local function close_part(g)
    lane_marks.write(g.range.field, g.range.old, walker.close(g.range))
    g.range = nil
  end

  -- walker.begin starts the walk of a group whose next job the caller may not take. There is no walk if that job is
  -- the only job of its lane, or if it is ordered, because no job may overtake an ordered job.
  function walker.begin(g)
    if g.at + 1 == #g.page and #g.page < 2 * g.asked then return end
    if g.score % 2 == 1 then
      in_order = g
      return
    end
    append(walked, g)
    open_part(g, g.score)
  end

  -- walker.resume starts the walk of a group if the bookmarks already show that the caller may not take its next
  -- job. It then returns a label that this job may have, and the claim need not read the job's body.
  function walker.resume(g)
    open_part(g, g.score)
    for label, score in pairs(g.range.marks) do
      if score == g.score and g.range.began > score then
        append(walked, g)
        return label
      end
    end
    g.range = nil
  end

  -- walker.next_job finds the group's next job that the caller may take, and makes it the only job in g.page. If it
  -- finds none, the page is empty.
  function walker.next_job(g)
    g.page, g.at, g.asked = {}, 1, 2
    while g.range do
      local id, body, record = walker.peek(g.range)
      if id then
        g.page, g.body, g.tries = {id, g.range.at}, body, record
        return
      end
      if id == false and g.range.ids[g.range.index] then in_order = g end
      local score = id == nil and call('ZRANGEBYSCORE', waiting, '(' .. g.range.last, int(g.low + lane_size - 1), 'WITHSCORES', 'LIMIT', '0', '1')[2]
      close_part(g)
      if score then open_part(g, tonumber(score)) end
    end
  end

  -- walker.finish stores the bookmarks.
  function walker.finish()
    for _, g in ipairs(walked) do
      if g.range then close_part(g) end
    end
  end

  -- walker.explain is for a claim that has got fewer jobs than it wanted. If the claim has not seen all jobs, it
  -- returns the reason. has_left_groups says that the claim has given up before the last group.
  function walker.explain(has_left_groups)
    local is_spent = walker.is_spent()
    if is_spent and walker.has_advanced then return MORE_TO_READ end
    if is_spent or has_left_groups then
      walker.note_obstacle(has_left_groups and 'groups' or 'kinds', passed[1])
      return OUT_OF_SIGHT
    end
    if in_order then walker.note_obstacle('order', in_order.passed, in_order.name) end
  end
  return walker
end
