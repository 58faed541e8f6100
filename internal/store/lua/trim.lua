-- trim: deletes expired jobs and old entries
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 holders HASH
--       9 senders HASH  10 dead ZSET  11 completed ZSET  12 cancelled ZSET  13 meta HASH  14 minutes HASH  15 log LIST
--       16 unique HASH  17 results HASH  18 progress HASH  19 lines HASH  20 relayed ZSET  21 adds HASH
-- ARGV  1 epoch  2 most_dead (jobs that dead may keep)  3..5 cursors of holders, senders, minutes
-- REPLY OK ms forgotten dropped (ids taken out of dead) swept cursors (3, 0: at the end) excess (jobs that dead has too many still)
--       keys (fields in unique) | FENCED ms epoch
-- AGAIN nothing more to do
-- WHY   Limited to 100 jobs of each set and one step of each cursor a call. Never removes the body of a job that waits,
--       is delayed or active: a job can be enqueued again under the same id. If a caller chose the id of a dropped dead
--       job, its header stays for the rest of 10 minutes: another process may still repeat the enqueue.
local last_epoch, logged, last_cursor, listened_until = unpack(call('HMGET', meta, 'epoch', 'log', 'unique_cursor', 'ends'))
if tonumber(last_epoch or 0) > tonumber(ARGV[1]) then return {'FENCED', int(ms), last_epoch} end
local length, missing = call('LLEN', fifo), call('SCARD', gaps)
check_keys('HLEN', jobs, tries, active)
check_keys('ZCARD', waiting, delayed)
local entry = opened(logged)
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

-- drop deletes a dead job, and returns how many bytes it has read.
local function drop(id, ended)
  local body, reserved = '', '- -'
  if living(id) then
    withdraw(id, dead)
  else
    body = ended + memory > ms and call('HGET', jobs, id) or ''
    reserved = discard(id, body, dead, ended)
    forgotten = forgotten + 1
  end
  dropped[#dropped + 1] = id
  if entry then note(entry, 'drop', id, reserved) end
  return #body
end

expire(completed, 'completed', call('ZRANGEBYSCORE', completed, '-inf', ms, 'LIMIT', 0, 100))
expire(cancelled, 'cancelled', call('ZRANGEBYSCORE', cancelled, '-inf', ms, 'LIMIT', 0, 100))
local surplus = call('ZCARD', dead) - ARGV[2]
if surplus > 0 then
  local oldest = call('ZRANGE', dead, 0, math.min(surplus, 100) - 1, 'WITHSCORES')
  local bytes = 0
  for i = 1, #oldest, 2 do
    if bytes >= most then break end
    bytes = bytes + drop(oldest[i], tonumber(oldest[i + 1]))
  end
end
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
local function leftover(hash, owned)
  local out = {}
  for _, id in ipairs(call('HLEN', hash) > 0 and call('HRANDFIELD', hash, '200') or {}) do
    if not owned(id) then out[#out + 1] = id end
  end
  swept = swept + #out
  return out
end
local output = forgotten < 100 and call('EXISTS', results, progress, lines, adds) > 0 and {
  results = leftover(results, function(id) return call('ZSCORE', completed, id) end),
  adds = leftover(adds, function(id) return call('ZSCORE', completed, id) end),
  progress = leftover(progress, function(id) return call('HEXISTS', active, id) == 1 end),
  lines = leftover(lines, function(id) return call('HEXISTS', jobs, id) == 1 end),
}

call('ZREM', waiting, '') -- opener
write_moves()
many('HDEL', holders, oldholders)
many('HDEL', senders, oldsenders)
many('HDEL', minutes, oldminutes)
many('HDEL', unique, oldkeys)
many('ZREM', relayed, oldreceipts)
if output then
  many('HDEL', results, output.results)
  many('HDEL', adds, output.adds)
  many('HDEL', progress, output.progress)
  many('HDEL', lines, output.lines)
end
if listened_until and not has_listener(listened_until) then call('HDEL', meta, 'ends') end
if key_cursor and key_cursor ~= (last_cursor or '0') then call('HSET', meta, 'unique_cursor', key_cursor) end
if last_epoch ~= ARGV[1] then call('HSET', meta, 'epoch', ARGV[1]) end
if #dropped > 0 then call('HINCRBY', meta, 'dropped', #dropped) end
tell(entry, 'trim', '-', ARGV[1], last_epoch ~= ARGV[1])
return {'OK', int(ms), forgotten, dropped, swept, cursors, math.max(surplus - #dropped, 0), keys}
