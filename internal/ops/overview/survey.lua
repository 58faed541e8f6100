-- survey: reads many queues in one call; reads only
-- KEYS  the same number for each item; see the functions below
-- ARGV  1 name of the function  2 keys per item, then the arguments of each item
-- REPLY OK ms replies (one per item, from the first on as far as the work goes) failed (numbers of the items that met a
--       key of the wrong type)
-- WHY   A dashboard must not send thousands of commands a second. work estimates microseconds, and keeps a call short.
local read, work, maxwork, at = {}, 0, ARGV[1] == 'dead' and 800 or 1200, 2
local function nextarg()
  at = at + 1
  return ARGV[at]
end
local function weighed(value)
  if type(value) == 'string' then work = work + #value / 400 elseif type(value) == 'table' then work = work + #value / 2 end
  return value
end

-- command runs one command. Arguments: its name, the number of further ones, and these.
function read.command(key)
  local name, n = nextarg(), tonumber(nextarg())
  at, work = at + n, work + 3
  if name == 'time' then return now end
  return weighed(call(name, key, unpack(ARGV, at - n + 1, at)))
end

-- version returns a text that changes with nearly every change of the counts.
function read.version(meta)
  local m = call('HMGET', meta, 'paused', 'enqueued', 'claimed', 'completed', 'failed', 'cancelled', 'removed', 'refused', 'lined',
    'throttled', 'lanes', 'dropped', 'transfers', 'dead_edits', ALL_SETTINGS)
  for i = 1, #m do m[i] = m[i] or '' end
  return table.concat(m, ' ')
end

-- is_quiet says that no attempt has completed or failed in this minute, or in the one before.
local function is_quiet(minutes)
  local this, before = int(floor(ms / 60000)), int(floor(ms / 60000) - 1)
  local n = call('HMGET', minutes, this .. ' completed', this .. ' failed', before .. ' completed', before .. ' failed')
  return not (n[1] or n[2] or n[3] or n[4])
end

-- counts returns what parseCounts reads.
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

-- errors returns the kinds that have had at least some errors since their last completion, each with its value in
-- kinderrors. A completion that lies in the future comes from a clock that was set back.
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

-- dead returns the dead jobs after the one with an id and a score, or from the start if it is gone. With details (1) it
-- also returns kind and last failure of each, or all failures after a crash. Reply: size, rank of the first one returned,
-- edge (id score ...), list (id score ...), details (kind failures ...), heads. The sweeper drops jobs behind so many strict
-- heads. edge has the last of these, if any, and the job after it. ' +' follows the kind of a job that has saved a value,
-- and a line '<schedule> <tick>' that of a schedule's job.
function read.dead(dead, jobs, tries, meta, saved)
  local id, score, detailed = nextarg(), tonumber(nextarg()), nextarg() == '1'
  local start = tonumber(call('ZSCORE', dead, id) or -1) == score and call('ZRANK', dead, id) + 1 or 0
  local list, details = call('ZRANGE', dead, start, start + floor((maxwork - work) / (detailed and 5.5 or 1.2)), 'WITHSCORES'), {}
  work = work + 15 + #list * 0.6
  for i = 1, detailed and #list or 0, 2 do
    local body = weighed(call('HGET', jobs, list[i])) or ''
    local has_saved = has_values(body) and match(weighed(call('HGET', saved, list[i])) or '', '\n%S+ =')
    details[i] = (match(body, HEADER_KIND) or '') .. (has_saved and ' +' or '')
    local schedule = match(options(body), READ_SCHEDULE)
    if schedule then details[i] = details[i] .. '\n' .. schedule .. ' ' .. (match(options(body), READ_DUE) or 0) end
    local record = weighed(call('HGET', tries, list[i])) or ''
    local second = string.find(record, '\n', (string.find(record, '\n', 1, true) or 0) + 1, true)
    local crashed = string.find(record, '^[^\n]*\n%d+ %d+ %S+ stalled ')
    details[i + 1], work = second and not crashed and string.sub(record, 1, second - 1) or record, work + 4
    if work >= maxwork then break end
  end
  local heads = behind_heads(meta, dead)
  return {call('ZCARD', dead), start, call('ZRANGE', dead, math.max(heads - 1, 0), heads, 'WITHSCORES'), list, details, heads}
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
