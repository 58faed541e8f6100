-- cancel: waiting or delayed -> cancelled; active: a mark, and the attempt ends as cancelled
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 completed ZSET  10 cancelled ZSET  11 cancels SET  12 senders HASH  13 meta HASH  14 minutes HASH  15 log LIST
--       16 ends STREAM
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 from (the place where a job must be, '' for any)  then per job: id
-- REPLY OK ms outcomes, one letter per id: W or D ended, it was waiting or delayed; A marked, it is active; E it has
--       ended; M it is elsewhere than asked; N no such job; L later (too many bytes for one step) | STALE ms | OLD ms
-- AGAIN the outcomes of the first time
-- WHY   Finds the job and ends it in one step, so no claim comes in between. An active job gets a mark. Whatever ends
--       its attempt, a result or a reclaim, then ends the job as cancelled.
local jobs, tries, waiting, fifo, gaps, delayed, active, dead, completed, cancelled, cancels, senders, meta, minutes, log, ends = unpack(KEYS)
local refusal = refused(senders, ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local m, from = call('HMGET', meta, 'cancelled', 'log', 'ends'), ARGV[4]
call('HLEN', jobs) call('HLEN', tries) call('ZCARD', waiting) call('LLEN', fifo) call('SCARD', gaps) call('ZCARD', delayed)
call('HLEN', active) call('ZCARD', dead) call('ZCARD', completed)
call('ZCARD', cancelled) call('SCARD', cancels) call('HLEN', minutes)
local entry = opened(log, m[2])

local outcomes, seen, bytes = {}, {}, 0
local ceased, trimmed, forget, marks, out, left, news = {}, {}, {}, {}, {}, {}, {}
local function cease(id, place, body, in_fifo)
  if not body then return 'N' end
  local keep, header = kept(body)
  out[#out + 1] = id
  if awaited(body, m[3]) then news[#news + 1] = id; news[#news + 1] = 'cancelled' end
  if in_fifo then left[#left + 1] = id end
  if keep > 0 then
    ceased[#ceased + 1] = ms + keep; ceased[#ceased + 1] = id
    if header then trimmed[#trimmed + 1] = id; trimmed[#trimmed + 1] = header end
  else
    forget[#forget + 1] = id
  end
  if entry then note(entry, 'cancel', id, place, keep > 0 and int(ms + keep) or '-') end
  return place == 'waiting' and 'W' or 'D'
end
local function mark(id)
  if call('SISMEMBER', cancels, id) == 0 then
    marks[#marks + 1] = id
    if entry then note(entry, 'mark', id) end
  end
  return 'A'
end
local function ended(id) return call('ZSCORE', dead, id) or call('ZSCORE', completed, id) or call('ZSCORE', cancelled, id) end
local function where(id, body)
  if call('ZSCORE', waiting, id) then return 'waiting' end
  if call('ZSCORE', delayed, id) then return 'delayed' end
  if lined(id, body, fifo, gaps) and not ended(id) then return 'waiting', true end
end
for i = 5, #ARGV do
  local id, outcome = ARGV[i], nil
  if bytes >= most then outcome = 'L'
  elseif seen[id] then outcome = 'E'
  elseif call('HEXISTS', active, id) == 1 then
    if from ~= '' and from ~= 'active' then outcome = 'M' else seen[id], outcome = true, mark(id) end
  else
    local body = call('HGET', jobs, id)
    local place, in_fifo = where(id, body)
    bytes = bytes + (body and #body or 0)
    if not place then outcome = body and 'E' or 'N'
    elseif from ~= '' and from ~= place then outcome = 'M'
    else seen[id], outcome = true, cease(id, place, body, in_fifo) end
  end
  outcomes[#outcomes + 1] = outcome
end

call('ZREM', waiting, '') -- opener
many('ZADD', cancelled, ceased) many('HSET', jobs, trimmed) many('SADD', cancels, marks)
many('SADD', gaps, left)
many('HDEL', tries, forget) many('HDEL', jobs, forget) many('ZREM', waiting, out) many('ZREM', delayed, out)
local all = table.concat(outcomes)
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
if #out > 0 then
  call('HSET', meta, 'cancelled', int((m[1] or 0) + #out))
  call('HINCRBY', minutes, int(floor(ms / 60000)) .. ' cancelled', #out)
end
announce(ends, news)
tell(log, entry, 'cancel', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
