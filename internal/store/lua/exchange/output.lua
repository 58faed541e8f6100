-- An attempt can leave more than its outcome: a result, its last log lines, and jobs that it has added to its flow.
-- The node sends these together with the outcome, so that a caller who sees the job completed also finds its
-- result. start.lua describes their format under ARGV.
--
-- store_output stores them for the attempts that settle has accepted. Stale attempts are not in queue.settled, so
-- they write nothing. Each value begins with the job's enqueue time, which tells it from a value of an earlier job
-- with the same id. store_output also deletes the progress of these attempts, and the saved values of the jobs that
-- are completed or cancelled.
local function store_output(queue)
  local reported, unkept, ended = queue.reported, {}, queue.saves and {}
  local last_extra, flags, enqueued, total, text, start, has_progress, adds_jobs
  for i = 1, #queue.settled do
    local job = queue.settled[i]
    local id, token, state, time, extra = job[1], job[2], job[3], job[4], job[5]
    if extra ~= last_extra then -- a pull worker's results mostly have the same output
      flags, enqueued, total, text, start = match(extra, '^(%a*)%S* (%d+) (%d+)([^\t]*)\t()')
      last_extra, has_progress, adds_jobs = extra, match(flags, 'p'), match(flags, 'a')
    end
    local from = start
    if has_progress then reported[#reported + 1] = id end
    if ended and (state == 'completed' or state == 'cancelled') then ended[#ended + 1] = id end
    if (state == 'completed' or state == 'cancelled') and not time then -- the job is deleted
      unkept[#unkept + 1] = id
    else
      if state == 'completed' and adds_jobs then
        local space = string.find(extra, ' ', from, true)
        from = space + string.sub(extra, from, space - 1) + 1
        call('HSET', adds, id, enqueued .. string.sub(extra, space, from - 1))
      end
      if state == 'completed' and from <= #extra then call('HSET', results, id, enqueued .. ' ' .. string.sub(extra, from)) end
      if text ~= '' then call('HSET', lines, id, appended(call('HGET', lines, id), enqueued, token, total, text)) end
    end
  end
  many('HDEL', progress, reported)
  many('HDEL', lines, unkept)
  if ended then many('HDEL', saved, ended) end
end

