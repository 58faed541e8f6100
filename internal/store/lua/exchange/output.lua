-- output stores results, added jobs and last log lines of the settled attempts, and deletes their progress.
-- It deletes the saved values of those that have ended, unless they are dead.
-- Stale attempts are not in queue.settled.
local function output(queue)
  local reported, unkept, ended = {}, {}, queue.saves and {}
  for _, job in ipairs(queue.settled) do
    local id, state = job.id, job.state
    local flags, enqueued, total, text, from = match(job.extra, '^(%a*) (%d+) (%d+)([^\t]*)\t()')
    if match(flags, 'p') then reported[#reported + 1] = id end
    if ended and (state == 'completed' or state == 'cancelled') then ended[#ended + 1] = id end
    if (state == 'completed' or state == 'cancelled') and not job.time then -- the job is deleted
      unkept[#unkept + 1] = id
    else
      if state == 'completed' and match(flags, 'a') then
        local space = string.find(job.extra, ' ', from, true)
        from = space + string.sub(job.extra, from, space - 1) + 1
        call('HSET', adds, id, enqueued .. string.sub(job.extra, space, from - 1))
      end
      if state == 'completed' and from <= #job.extra then call('HSET', results, id, enqueued .. ' ' .. string.sub(job.extra, from)) end
      if text ~= '' then call('HSET', lines, id, appended(call('HGET', lines, id), enqueued, job.token, total, text)) end
    end
  end
  many('HDEL', progress, reported)
  many('HDEL', lines, unkept)
  if ended then many('HDEL', saved, ended) end
end

