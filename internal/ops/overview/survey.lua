-- survey: reads the same facts from many queues in one call, for the overview; reads only
-- KEYS  the keys of each item in turn. An item is a queue, or one command. All items have the same number of keys, which
--       are the parameters of the function below that ARGV[1] names
-- ARGV  1 name of the function  2 keys per item, then the arguments of each item
-- REPLY OK ms replies failed. "replies" has the result of each item from the first on, as far as the script got. "failed"
--       has the numbers of the items that met a key of the wrong type
-- WHY   With one command for each value, a dashboard would send thousands of commands a second. But a long script blocks
--       Redis. So the variable "work" estimates the microseconds spent, and the script stops at "maxwork". The caller
--       asks again for the rest. The names call, now and ms (the time), and other helpers, come from internal/store/lua.
local read, work, maxwork, at = {}, 0, 1200, 2
local function nextarg()
  at = at + 1
  return ARGV[at]
end
local function weighed(value)
  if type(value) == 'string' then work = work + #value / 400 elseif type(value) == 'table' then work = work + #value / 2 end
  return value
end

-- command runs one Redis command on key. Its arguments are the command's name, the number of further arguments, and
-- those arguments.
function read.command(key)
  local name, n = nextarg(), tonumber(nextarg())
  at, work = at + n, work + 3
  if name == 'time' then return now end
  return weighed(call(name, key, unpack(ARGV, at - n + 1, at)))
end

-- version returns a text that changes with nearly every change of the queue's counts, so that Go can skip unchanged
-- queues.
function read.version(meta)
  local m = call('HMGET', meta, 'paused', 'enqueued', 'claimed', 'completed', 'failed', 'cancelled', 'removed', 'refused', 'lined',
    'throttled', 'lanes', 'dropped', 'transfers', 'dead_edits', ALL_SETTINGS)
  for i = 1, #m do m[i] = m[i] or '' end
  return table.concat(m, ' ')
end

-- is_quiet reports whether this minute and the one before have passed without a completed or failed attempt.
local function is_quiet(minutes)
  local this, before = int(floor(ms / 60000)), int(floor(ms / 60000) - 1)
  local n = call('HMGET', minutes, this .. ' completed', this .. ' failed', before .. ' completed', before .. ' failed')
  return not (n[1] or n[2] or n[3] or n[4])
end

-- counts returns a list of 15 values about a queue, which readCounts and parseCounts in counts.go read by their
-- index from 0. Times are in milliseconds.
--   0 version  1 the hash meta  2-7 the numbers of waiting, delayed, active, completed, dead and cancelled jobs
--   8 age of the oldest waiting job  9 time until the next delayed job is due  10 kind of the oldest waiting job
--   11, 12 jobs that came and went in the last minute  13 age of the oldest throttled job
--   14 is 1 if jobs have waited for over a minute while is_quiet holds
function read.counts(meta, jobs, waiting, fifo, gaps, delayed, active, completed, dead, cancelled, minutes, groups, turns, saved)
  local waits, due = backlog(waiting, fifo, gaps), call('ZRANGE', delayed, 0, 0, 'WITHSCORES')[2]
  local since, cost, kind = nil, 0, nil
  if waits > 0 then since, cost, kind = waitingsince(jobs, waiting, fifo, gaps, meta, groups, turns, saved) end
  local throttled, bytes = nil, 0
  if waits > 0 then throttled, bytes = throttled_since(jobs, waiting, meta) end
  work = work + 25 + cost + (throttled and 15 + bytes / 400 or 0)
  local came, went = lastminute(minutes)
  local has_old_jobs = waits > 0 and ms - (since or 0) > 60000 or due and ms - due > 60000
  return {read.version(meta), call('HGETALL', meta), waits, due and call('ZCARD', delayed) or 0, call('HLEN', active),
    call('ZCARD', completed), call('ZCARD', dead), call('ZCARD', cancelled), since and ms - since or 0,
    due and tonumber(due) - ms or 0, kind or '', came, went, throttled and ms - throttled or 0,
    has_old_jobs and is_quiet(minutes) and 1 or 0}
end

-- errors returns the kinds that have failed at least a given number of times since they last completed a job, each
-- with its value in kinderrors. The key "worked" records when each kind has last completed a job. A completion that
-- lies over a minute in the future is ignored, because the clock has been set back since.
function read.errors(kinderrors, worked)
  local least, all, failing = tonumber(nextarg()), weighed(call('HGETALL', kinderrors)), {}
  work = work + 3
  for i = 1, #all, 2 do
    local first, errors = match(all[i + 1], '^(%d+) %d+ (%d+)')
    if first and tonumber(errors) >= least then
      local completed_at = tonumber(call('ZSCORE', worked, 'last ' .. all[i]) or 0)
      if completed_at < tonumber(first) or completed_at > ms + 60000 then append(failing, all[i], all[i + 1]) end
    end
  end
  return failing
end

local each, step, replies, failed = read[ARGV[1]], tonumber(ARGV[2]), {}, {}
for i = 1, #KEYS / step do
  if work >= maxwork then break end
  local ok, reply = pcall(each, unpack(KEYS, (i - 1) * step + 1, i * step))
  if not ok then
    local text = type(reply) == 'table' and reply.err or tostring(reply)
    if not string.find(text, 'WRONGTYPE', 1, true) then return redis.error_reply(text) end
    failed[#failed + 1] = i
  end
  replies[i] = ok and reply or false
end
return {'OK', int(ms), replies, failed}
