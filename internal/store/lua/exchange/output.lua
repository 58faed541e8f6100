-- output stores results and last log lines of the settled attempts, deletes their progress, and announces the jobs that
-- have ended. Stale attempts are not in q.settled.
local function output(q)
  local ended, reported, unkept = {}, {}, {}
  for _, job in ipairs(q.settled) do
    local id, place = job.id, job.place
    local final = place ~= 'waiting' and place ~= 'delayed'
    local flags, enqueued, total, text, from = '', nil, nil, '', nil
    if job.extra then flags, enqueued, total, text, from = match(job.extra, '^(%a*) (%d+) (%d+)([^\t]*)\t()') end
    if final and (q.heard or match(flags, 'e')) then ended[#ended + 1] = id; ended[#ended + 1] = place end
    if match(flags, 'p') then reported[#reported + 1] = id end
    if final and place ~= 'dead' and not job.time then -- the job is deleted
      if job.extra then unkept[#unkept + 1] = id end
    elseif job.extra then
      if place == 'completed' and from <= #job.extra then call('HSET', results, id, enqueued .. ' ' .. string.sub(job.extra, from)) end
      if text ~= '' then call('HSET', lines, id, appended(call('HGET', lines, id), enqueued, job.token, total, text)) end
    end
  end
  many('HDEL', progress, reported) many('HDEL', lines, unkept)
  announce(ends, ended)
end

