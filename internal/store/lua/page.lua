-- page: returns the next page of job ids from one of a queue's sorted sets, or from its list fifo; reads only
-- KEYS  1 waiting ZSET  2 fifo LIST  3 gaps SET  4 delayed ZSET  5 dead ZSET  6 completed ZSET  7 cancelled ZSET  8 meta HASH
-- ARGV  1 place (the name of a sorted set, or fifo)  2 from  3 to (the range of scores; in fifo, of job numbers)
--       4 score  5 id (where the previous page has ended; '' for the first page)  6 count
--       7 backwards (1: go through a whole sorted set from its end)
-- REPLY OK ms list (id score ...) more (1: further jobs may follow) last (the score or number at which this page ends)
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   Listings and bulk operations read a queue page by page, while nodes keep taking jobs out of it. With an offset
--       as the cursor, they would then skip jobs. So a page continues after the score and id of the last job shown,
--       even if that job has left meanwhile. No job that stays is missed or shown twice.
--
--       The list fifo has no scores, so each of its jobs has a stable number instead (see prelude.lua). A job keeps its
--       number when rank_unsorted moves it to the sorted set waiting, and is still listed as part of fifo.
local set = ({waiting = waiting, delayed = delayed, dead = dead, completed = completed, cancelled = cancelled})[ARGV[1]]
local to, score, last, count = ARGV[3], ARGV[4], ARGV[5], tonumber(ARGV[6])

-- line returns the reply for fifo. The jobs that have moved from fifo to waiting come first.
local function line()
  local zero = rank(usual, from_fifo) - 1 -- the first job has the number 1
  local moved = call('ZRANGEBYSCORE', waiting, '(' .. int(zero + (tonumber(score) or 0)), to == '+inf' and '(' .. behind or int(zero + to),
    'WITHSCORES', 'LIMIT', 0, count)
  for i = 2, #moved, 2 do moved[i] = int(moved[i] - zero) end
  if #moved > 0 then return {'OK', int(ms), moved, '1', moved[#moved]} end
  local before = (call('HGET', meta, 'lined') or 0) - call('LLEN', fifo)
  local start = math.max(tonumber(score) or 0, before)
  local stop = math.min(start + count, to == '+inf' and math.huge or tonumber(to))
  local ids, out = stop > start and call('LRANGE', fifo, start - before, stop - before - 1) or {}, {}
  local gap = gapped(gaps, ids)
  for i = 1, #ids do
    if not gap[ids[i]] then out[#out + 1] = ids[i]; out[#out + 1] = int(start + i) end
  end
  return {'OK', int(ms), out, #ids == count and '1' or '0', int(start + #ids)}
end
if not set then return line() end

-- told returns the reply for a page of a sorted set.
local function told(list)
  return {'OK', int(ms), list, #list == 2 * count and '1' or '0', list[#list] or ''}
end
local is_backwards = ARGV[7] == '1'
local function before(stop) -- the ids below a rank, the highest first
  local list, out = stop > 0 and call('ZRANGE', set, math.max(stop - count, 0), stop - 1, 'WITHSCORES') or {}, {}
  for i = 1, #list, 2 do out[i], out[i + 1] = list[#list - i], list[#list - i + 1] end
  return told(out)
end
if last == '' and is_backwards then return before(call('ZCARD', set)) end
if last == '' then return told(call('ZRANGEBYSCORE', set, ARGV[2], to, 'WITHSCORES', 'LIMIT', 0, count)) end

local low, is_there = rank_behind(set, score, last)
if is_backwards then return before(is_there and low - 1 or low) end
local list, out = call('ZRANGE', set, low, low + count - 1, 'WITHSCORES'), {}
for i = 1, #list, 2 do
  if to ~= '+inf' and tonumber(list[i + 1]) > tonumber(to) then break end
  out[i], out[i + 1] = list[i], list[i + 1]
end
return told(out)
