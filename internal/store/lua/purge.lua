-- purge: deletes the jobs of one place, from its head on
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 completed ZSET  10 cancelled ZSET  11 senders HASH  12 meta HASH  13 minutes HASH  14 log LIST
--       15 results HASH  16 lines HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 place (or fifo)  5 from  6 to (scores; in fifo: numbers)  7 skip (jobs
--       with the score from that stay)  8 began (ms: what came or ended later stays)  9 count (jobs at a time, at most 1000)
-- REPLY OK ms outcome: removed looked skip more from (what the next step is to be given; more is 0 at the end) | STALE ms | OLD ms
-- AGAIN the outcome of the first time
-- WHY   Needs no ids from the client. Limited by count and bytes. Reads each body to see whether a caller chose the id:
--       then the header stays in completed until 10 minutes after the end, and reserves the id.
local jobs, tries, waiting, fifo, gaps, delayed, active, dead, completed, cancelled, senders, meta, minutes, log, results, lines = unpack(KEYS)
local refusal = refused(senders, ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local place, began, count = ARGV[4], tonumber(ARGV[8]), math.min(ARGV[9], 1000)
local m = call('HMGET', meta, 'removed', 'log', 'lined')
local sets = {waiting = waiting, delayed = delayed, dead = dead, completed = completed, cancelled = cancelled}
call('ZCARD', waiting) call('SCARD', gaps) call('ZCARD', delayed) call('ZCARD', dead) call('ZCARD', completed) call('ZCARD', cancelled)
call('HLEN', jobs) call('HLEN', tries) call('HLEN', active) call('HLEN', minutes)
local has_results, has_lines = call('HLEN', results) > 0, call('HLEN', lines) > 0
local entry, set = opened(log, m[2]), sets[place]
local length = call('LLEN', fifo)
local function head() -- of fifo, as far as it was there when the purge began
  local meant = math.min(count, ARGV[6] - (m[3] or 0) + length)
  local ids, out = meant > 0 and call('LRANGE', fifo, 0, meant - 1) or {}, {}
  for i = 1, #ids do out[2 * i - 1], out[2 * i] = ids[i], ARGV[5] end
  return out, gapped(gaps, ids)
end
local list, gap
if set then list, gap = call('ZRANGEBYSCORE', set, ARGV[5], ARGV[6], 'WITHSCORES', 'LIMIT', ARGV[7], count), {} else list, gap = head() end

local over = set and set ~= waiting and set ~= delayed
local function ended(body, score)
  if not over then return ms end
  if set == dead then return score end
  return score - kept(body)
end
local function stays(body, score)
  if not body then return set end -- the audit's to repair; fifo gives it back at once
  if set == delayed then return (tonumber(match(body, '^%d+ %S+ %d+ %d (%d+)')) or 0) > began end
  return over and set ~= dead and (placeholder(body) or ended(body, score) > began)
end
local function living(id)
  return call('HEXISTS', active, id) == 1 or call('ZSCORE', waiting, id) or call('ZSCORE', delayed, id)
end
local known, headers, records, bodies, cut, closed = {}, {}, {}, {}, {}, {}
local function take(id, body, score)
  cut[#cut + 1] = id
  local left, header
  if not over or not living(id) then -- else its body belongs to another job of this id
    left, header = remembered(body, ended(body, score))
    records[#records + 1] = id
    if header then
      known[#known + 1] = left; known[#known + 1] = id
      headers[#headers + 1] = id; headers[#headers + 1] = header
      if set == completed then cut[#cut] = nil end
    else
      bodies[#bodies + 1] = id
    end
  end
  if entry then note(entry, 'remove', id, set and place or 'waiting', header and 'completed' or '-', header and int(left) or '-') end
end
local looked, removed, bytes, from, skip = 0, 0, 0, ARGV[5], tonumber(ARGV[7])
for i = 1, #list, 2 do
  if bytes >= most then break end
  local id, score = list[i], list[i + 1]
  local body = not gap[id] and call('HGET', jobs, id)
  looked, bytes = looked + 1, bytes + (body and #body or 0)
  if score ~= from then from, skip = score, 0 end
  if gap[id] then closed[#closed + 1] = id
  elseif not body and not set then -- nothing to take
  elseif stays(body, tonumber(score)) then skip = skip + 1
  else
    removed = removed + 1
    take(id, body, tonumber(score))
  end
end
local more = (looked < #list / 2 or #list / 2 == count) and '1' or '0'

call('ZREM', waiting, '') -- opener
many('ZADD', completed, known) many('HSET', jobs, headers)
many('HDEL', tries, records) many('HDEL', jobs, bodies) -- first: an id without a body is dropped, a body without a place would run again
if set then many('ZREM', set, cut) else
  call('LTRIM', fifo, looked, -1)
  many('SREM', gaps, closed)
end
if has_results then many('HDEL', results, records) end
if has_lines then many('HDEL', lines, records) end
local outcome = table.concat({int(removed), int(looked), int(skip), more, from}, ' ')
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. outcome)
if removed > 0 then
  call('HSET', meta, 'removed', int((m[1] or 0) + removed))
  call('HINCRBY', minutes, int(floor(ms / 60000)) .. ' removed', removed)
end
tell(log, entry, 'purge', ARGV[1], ARGV[2])
return {'OK', int(ms), outcome}
