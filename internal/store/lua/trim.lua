-- trim: deletes expired jobs and old entries
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 holders HASH
--       9 senders HASH  10 dead ZSET  11 completed ZSET  12 cancelled ZSET  13 meta HASH  14 minutes HASH  15 log LIST
--       16 unique HASH  17 results HASH  18 progress HASH  19 lines HASH  20 relayed ZSET  21 adds HASH  22 groups HASH
--       23 saved HASH  24 output HASH  25 texts ZSET
-- ARGV  1 epoch  2 dead_limit (of a queue that sets none; '': no limit)  3..5 cursors of holders, senders, minutes
--       6 is_strict (1: that limit also holds for young jobs)
-- REPLY OK ms forgotten dropped (ids taken out of dead) swept cursors (3, 0: at the end) excess (jobs above the limit
--       that a further call must look at) keys (fields in unique) young (dropped before their 7 days)
--       has_output (1: the queue needs trimoutput.lua) | FENCED ms epoch
-- AGAIN nothing more to do
-- WHY   Limited to 100 jobs of each set and one step of each cursor a call. Never removes the body of a job that waits,
--       is delayed or active: a job can be enqueued again under the same id. If a caller chose the id of a dropped dead
--       job, its header stays for the rest of 10 minutes: another process may still repeat the enqueue. The script
--       reads the memory itself, so it judges the master that has the queue, and stops as soon as there is room.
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

-- limit_dead drops the oldest dead jobs above the limit. A job that is younger than a week goes only
-- above ten times the limit, or if memory is short. A strict head stays, and the next call begins behind it.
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

-- one step through a hash: the fields that old() names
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
local key_cursor = keys > 0 and table.remove(cursors) -- meta keeps it, so a new sweeper goes on

local oldreceipts = call('ZRANGEBYSCORE', relayed, '-inf', ms, 'LIMIT', 0, 200)
swept = swept + #oldreceipts

-- Killed nodes and older releases leave output behind. A sample finds it: a scan would read the large values too.
-- A call that has many jobs to delete leaves that to a later one.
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

-- A block of a text names its job. A block without the field of its job is deleted alone.
local seen_texts, lone_blocks = {}, {}
for _, field in ipairs(outputs and forgotten < 100 and call('HRANDFIELD', output, '200') or {}) do
  local id = match(field, '^%S*')
  if not seen_texts[id] and call('HEXISTS', jobs, id) == 0 then
    seen_texts[id], swept = text_of(id), swept + 1
    if seen_texts[id] then erase_text(id) else append(lone_blocks, field) end
  end
end

-- old_values returns those of a sample of saved whose jobs have ended, 10 minutes after their last write: a retried
-- flow enqueues its job again. A deferred job of a flow is cancelled, and keeps them. Many jobs may wait for days, so a
-- small sample comes first.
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

call('ZREM', waiting, '') -- opener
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
