-- trim: deletes the jobs whose retention is over, dead jobs above the limit, and outdated entries of a queue
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 holders HASH
--       9 senders HASH  10 dead ZSET  11 completed ZSET  12 cancelled ZSET  13 meta HASH  14 minutes HASH  15 log LIST
--       16 unique HASH  17 results HASH  18 progress HASH  19 lines HASH  20 relayed ZSET  21 adds HASH  22 groups HASH
--       23 saved HASH  24 output HASH  25 texts ZSET
-- ARGV  1 epoch (the sweeper's election number)  2 dead_limit (for a queue that has no such setting; '' is no limit)
--       3..5 cursors (in holders, senders and minutes)  6 is_strict (1: dead_limit also holds for jobs under 7 days old)
-- REPLY OK ms, followed by:
--         forgotten   the number of deleted jobs
--         dropped     the ids that were taken out of dead
--         swept       the number of other deleted entries
--         cursors     the three cursors for the next call; 0 at the end
--         excess      how many dead jobs above the limit a further call must examine
--         keys        the number of fields in unique
--         young       how many jobs were dropped before they were dead for 7 days
--         has_output  1 if the queue needs trimoutput.lua
--       | FENCED ms epoch (of a newer sweeper)
-- AGAIN A repeat deletes only what is still left.
-- WHY   A queue's jobs share a few hashes, so Redis cannot expire them one by one. Without this script, ended jobs and
--       the records of old clients and sessions would fill the memory. The sweeper calls it regularly for each queue.
--       To stay short, a call deletes at most 100 jobs of each state, and takes one step of each cursor.
--
--       The script never deletes the body of a waiting, delayed or active job, because the id of an ended job can be
--       enqueued again. If a caller chose the id of a dropped dead job, its header stays until 10 minutes after the
--       job's end, because another process may still repeat the enqueue.
--
--       The script reads the use of memory itself. So it judges the master that has this queue, and stops dropping
--       young dead jobs as soon as there is room.
local WEEK_MS = 604800000
local last_epoch, logged, last_cursor, listened_until, dead_limit, saves, outputs =
  unpack(call('HMGET', meta, 'epoch', 'log', 'unique_cursor', 'ends', 'dead_limit', 'saves', 'outputs'))
if tonumber(last_epoch or 0) > tonumber(ARGV[1]) then return {'FENCED', int(ms), last_epoch} end
local length, missing = call('LLEN', fifo), call('SCARD', gaps)
check_keys('HLEN', jobs, tries, active, groups)
check_keys('ZCARD', waiting, delayed)
local entry, has_output = opened(logged), outputs and call('HLEN', output) + call('ZCARD', texts) > 0
local forgotten, dropped = 0, {}

-- expire deletes the jobs of a state whose retention is over. ids are these jobs.
local function expire(set, state, ids)
  for _, id in ipairs(ids) do
    if entry then note(entry, 'forget', id, state) end
    if not living(id) then
      forgotten = forgotten + 1
      erase(id)
      erase_output(id)
    end
  end
  withdraw_all(ids, set)
end

-- drop deletes a dead job.
local function drop(id, body, ended)
  local reserved = '- -'
  if living(id) then
    withdraw(id, dead)
  else
    reserved = discard(id, body, dead, ended)
    forgotten = forgotten + 1
  end
  dropped[#dropped + 1] = id
  if entry then note(entry, 'drop', id, reserved) end
end

-- short_of_memory says whether Redis uses over 70 % of its memory. It says no if that is unknown.
local function short_of_memory() return (memory_used() or 0) > 0.7 end

-- limit_dead drops the oldest dead jobs above the limit. With a limit of 1,000, for example, jobs that have been
-- dead for a week are dropped down to 1,000. Younger jobs are dropped only down to 10,000, unless memory is short
-- or is_strict is set. The dead head of a strict group stays, and the next call begins behind it.
local excess, young, dead_cursor = 0, 0, nil
local function limit_dead(limit, is_strict)
  local size = call('ZCARD', dead)
  if size <= limit then return end
  local start, since = behind_heads(meta, dead)
  local oldest = call('ZRANGE', dead, start, start + math.min(size - limit, 100) - 1, 'WITHSCORES')
  local grouped, bytes, short = call('HLEN', groups) > 0, 0, nil
  for i = 1, #oldest, 2 do
    if bytes >= most then break end
    local id, ended = oldest[i], tonumber(oldest[i + 1])
    local is_young = ended + WEEK_MS > ms
    if is_young and not is_strict and size <= 10 * limit then
      short = short or short_of_memory()
      if not short then return end
    end
    local body = (grouped or ended + memory > ms) and call('HGET', jobs, id) or ''
    bytes = bytes + #body
    if grouped and is_strict_head(id, body) then
      dead_cursor = int(since) .. ' ' .. int(ended) .. ' ' .. id
    else
      drop(id, body, ended)
      size = size - 1
      if is_young then young = young + 1 end
    end
  end
  if #oldest > 0 then excess = size - limit end
end

expire(completed, 'completed', call('ZRANGEBYSCORE', completed, '-inf', ms, 'LIMIT', 0, 100))
expire(cancelled, 'cancelled', call('ZRANGEBYSCORE', cancelled, '-inf', ms, 'LIMIT', 0, 100))
local most_dead = tonumber(dead_limit or ARGV[2])
if most_dead then limit_dead(most_dead, not dead_limit and ARGV[6] == '1') end
if length > 0 and length == missing then clear_fifo() end

-- step scans the next part of a hash, and returns the fields for which old(field, value) is true. It adds the new
-- cursor to cursors.
local swept, cursors = 0, {}
local function step(hash, cursor, old)
  local page = call('HSCAN', hash, cursor, 'COUNT', 200)
  local out = {}
  for i = 1, #page[2], 2 do
    if old(page[2][i], page[2][i + 1]) then out[#out + 1] = page[2][i] end
  end
  swept, cursors[#cursors + 1] = swept + #out, page[1]
  return out
end
local before = function(stamp, age) return stamp and tonumber(stamp) < ms - age end
local oldholders = step(holders, ARGV[3], function(_, v) return before(match(v, '^gone (%d+)'), 3600000) end)
local oldsenders = step(senders, ARGV[4], function(_, v) return before(match(v, '^%d+ (%d+)'), 1200000) end)
local oldminutes = step(minutes, ARGV[5], function(f) return (tonumber(match(f, '^%d+')) or 0) < floor(ms / 60000) - 1440 end)
local keys = call('HLEN', unique)
local oldkeys = keys > 0 and step(unique, last_cursor or '0', function(_, v)
  return tonumber(match(v, ' (%d+)') or 0) <= ms and not keyholder(v)
end) or {}
local key_cursor = keys > 0 and table.remove(cursors) -- meta keeps this cursor, so that a new sweeper continues there

local oldreceipts = call('ZRANGEBYSCORE', relayed, '-inf', ms, 'LIMIT', 0, 200)
swept = swept + #oldreceipts

-- Killed nodes and older releases can leave results, progress and log lines of jobs that are gone. leftover looks
-- for them in a random sample of up to 200 fields, because a scan would read the large values too. It returns the
-- ids for which owned is false. A call that has deleted 100 jobs leaves this search to a later call.
local function leftover(hash, owned, fields)
  local out, size = {}, math.min(fields or call('HLEN', hash), 200)
  for _, id in ipairs(size > 0 and call('HRANDFIELD', hash, int(size)) or {}) do
    if not owned(id) then out[#out + 1] = id end
  end
  swept = swept + #out
  return out
end
local left = forgotten < 100 and call('EXISTS', results, progress, adds) > 0 and {
  results = leftover(results, function(id) return call('ZSCORE', completed, id) end),
  adds = leftover(adds, function(id) return call('ZSCORE', completed, id) end),
  progress = leftover(progress, function(id) return call('HEXISTS', active, id) == 1 end),
}

-- A dead job has a field in lines, and may stay for years. So dead jobs do not count toward the size of this sample,
-- and an idle queue costs the same with a million dead jobs as with none.
local function is_stored(id) return call('HEXISTS', jobs, id) == 1 end
local left_lines = forgotten < 100 and leftover(lines, is_stored, call('HLEN', lines) - call('ZCARD', dead)) or {}

-- Output is stored in blocks, whose fields begin with the job's id. If the job is gone, all its output is deleted.
-- If the job's own field in output is missing too, only the block that was found is deleted.
local seen_texts, lone_blocks = {}, {}
for _, field in ipairs(outputs and forgotten < 100 and call('HRANDFIELD', output, '200') or {}) do
  local id = match(field, '^%S*')
  if not seen_texts[id] and call('HEXISTS', jobs, id) == 0 then
    seen_texts[id], swept = text_of(id), swept + 1
    if seen_texts[id] then erase_text(id) else append(lone_blocks, field) end
  end
end

-- old_values returns the ids in a random sample of saved whose jobs have ended, and whose last write is over 10
-- minutes ago. The delay is needed because a retried flow enqueues its job again. A cancelled job of a flow may
-- only be deferred, so it keeps its values.
--
-- Many jobs may wait for days with saved values. So the first sample has only 3 ids, and a sample of 200 follows
-- only if the first has found something.
local function old_values(size)
  local out, bytes = {}, 0
  for _, id in ipairs(call('HRANDFIELD', saved, size)) do
    local may_run = whereabouts(id) or call('ZSCORE', dead, id) or flow_and_step(id) and call('ZSCORE', cancelled, id)
    if bytes < most and not may_run then
      local text = call('HGET', saved, id)
      bytes = bytes + #text
      if before(match(text, '^%d+ (%d+)') or 0, memory) then out[#out + 1] = id end
    end
  end
  return #out > 0 and size == '3' and old_values('200') or out
end
local values = saves and forgotten < 100 and call('HLEN', saved) > 0 and old_values('3') or {}
swept = swept + #values

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
write_moves()
many('HDEL', holders, oldholders)
many('HDEL', senders, oldsenders)
many('HDEL', minutes, oldminutes)
many('HDEL', unique, oldkeys)
many('ZREM', relayed, oldreceipts)
many('HDEL', saved, values)
many('HDEL', output, lone_blocks)
many('HDEL', lines, left_lines)
if left then
  many('HDEL', results, left.results)
  many('HDEL', adds, left.adds)
  many('HDEL', progress, left.progress)
end
if listened_until and not has_listener(listened_until) then call('HDEL', meta, 'ends') end
if key_cursor and key_cursor ~= (last_cursor or '0') then call('HSET', meta, 'unique_cursor', key_cursor) end
if last_epoch ~= ARGV[1] then call('HSET', meta, 'epoch', ARGV[1]) end
if #dropped > 0 then call('HINCRBY', meta, 'dropped', #dropped) end
if dead_cursor then call('HSET', meta, 'dead_cursor', dead_cursor) end
if young > 0 then call('HINCRBY', meta, 'dropped_young', young) end
tell(entry, 'trim', '-', ARGV[1], last_epoch ~= ARGV[1])
return {'OK', int(ms), forgotten, dropped, swept, cursors, excess, keys, young, has_output and 1 or 0}
