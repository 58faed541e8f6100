-- trim: deletes expired jobs and old entries
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 holders HASH
--       9 senders HASH  10 dead ZSET  11 completed ZSET  12 cancelled ZSET  13 meta HASH  14 minutes HASH  15 log LIST
--       16 unique HASH  17 results HASH  18 progress HASH  19 lines HASH
-- ARGV  1 epoch  2 most_dead (jobs that dead may keep)  3..5 cursors of holders, senders, minutes
-- REPLY OK ms forgotten dropped (ids taken out of dead) swept cursors (3, 0: at the end) excess (jobs that dead has too many still)
--       keys (fields in unique) | FENCED ms epoch
-- AGAIN nothing more to do
-- WHY   Limited to 100 jobs of each set and one step of each cursor a call. Never removes the body of a job that waits,
--       is delayed or active: a job can be enqueued again under the same id. If a caller chose the id of a dropped dead
--       job, its header stays for the rest of 10 minutes: another process may still repeat the enqueue.
local jobs, tries, waiting, fifo, gaps, delayed, active, holders, senders, dead, completed, cancelled, meta, minutes, log, unique, results, progress, lines = unpack(KEYS)
local m = call('HMGET', meta, 'epoch', 'dropped', 'log', 'unique_cursor', 'ends')
if tonumber(m[1] or 0) > tonumber(ARGV[1]) then return {'FENCED', int(ms), m[1]} end
local length, missing = call('LLEN', fifo), call('SCARD', gaps)
call('HLEN', jobs) call('HLEN', tries) call('ZCARD', waiting) call('ZCARD', delayed) call('HLEN', active)
local entry = opened(log, m[3])
local function living(id)
  return call('HEXISTS', active, id) == 1 or call('ZSCORE', waiting, id) or call('ZSCORE', delayed, id)
end
local bodies, cut, dropped = {}, {}, {}
local function over(set, ids, place)
  local out = {}
  for i = 1, #ids do
    out[i] = ids[i]
    if entry and place then note(entry, 'forget', ids[i], place) end
    if not living(ids[i]) then bodies[#bodies + 1] = ids[i] end
  end
  cut[#cut + 1] = {set, out}
end
over(completed, call('ZRANGEBYSCORE', completed, '-inf', ms, 'LIMIT', 0, 100), 'completed')
over(cancelled, call('ZRANGEBYSCORE', cancelled, '-inf', ms, 'LIMIT', 0, 100), 'cancelled')
local surplus, headers, until_, records = call('ZCARD', dead) - ARGV[2], {}, {}, {}
if surplus > 0 then
  local oldest, outright, bytes = call('ZRANGE', dead, 0, math.min(surplus, 100) - 1, 'WITHSCORES'), {}, 0
  for i = 1, #oldest, 2 do
    if bytes >= most then break end
    local id, ended = oldest[i], tonumber(oldest[i + 1])
    local body = ended + memory > ms and not living(id) and call('HGET', jobs, id)
    bytes, dropped[#dropped + 1] = bytes + (body and #body or 0), id
    local left, header = remembered(body or '', ended)
    if header then
      headers[#headers + 1] = id; headers[#headers + 1] = header
      until_[#until_ + 1] = left; until_[#until_ + 1] = id
      records[#records + 1] = id
      if entry then note(entry, 'drop', id, 'completed', int(left)) end
    else
      outright[#outright + 1] = id
      if entry then note(entry, 'drop', id, '-', '-') end
    end
  end
  over(dead, outright)
  cut[#cut + 1] = {dead, records}
end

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
local oldkeys = keys > 0 and step(unique, m[4] or '0', function(_, v)
  return tonumber(match(v, ' (%d+)') or 0) <= ms and not keyholder(v, jobs, tries, waiting, delayed, active, dead, completed, cancelled)
end) or {}
local key_cursor = keys > 0 and table.remove(cursors) -- meta keeps it, so a new sweeper goes on

-- Killed nodes and older releases leave output behind. A sample finds it: a scan would read the large values too.
local function leftover(hash, owned)
  local out = {}
  for _, id in ipairs(call('HLEN', hash) > 0 and call('HRANDFIELD', hash, '200') or {}) do
    if not owned(id) then out[#out + 1] = id end
  end
  swept = swept + #out
  return out
end
local output = call('EXISTS', results, progress, lines) > 0 and {
  results = leftover(results, function(id) return call('ZSCORE', completed, id) end),
  progress = leftover(progress, function(id) return call('HEXISTS', active, id) == 1 end),
  lines = leftover(lines, function(id) return call('HEXISTS', jobs, id) == 1 end),
}

call('ZREM', waiting, '') -- opener
many('ZADD', completed, until_) many('HSET', jobs, headers) many('HDEL', tries, records)
many('HDEL', tries, bodies) many('HDEL', jobs, bodies) -- first: an id without a body is dropped, a body without a place would run again
for i = 1, #cut do many('ZREM', cut[i][1], cut[i][2]) end
if length > 0 and length == missing then call('UNLINK', fifo) call('UNLINK', gaps) end
many('HDEL', holders, oldholders) many('HDEL', senders, oldsenders) many('HDEL', minutes, oldminutes)
many('HDEL', unique, oldkeys)
if output then
  many('HDEL', results, bodies) many('HDEL', lines, bodies) many('HDEL', lines, records)
  many('HDEL', results, output.results) many('HDEL', progress, output.progress) many('HDEL', lines, output.lines)
end
if m[5] and tonumber(m[5]) <= ms then call('HDEL', meta, 'ends') end
if key_cursor and key_cursor ~= (m[4] or '0') then call('HSET', meta, 'unique_cursor', key_cursor) end
if m[1] ~= ARGV[1] then call('HSET', meta, 'epoch', ARGV[1]) end
if #dropped > 0 then call('HSET', meta, 'dropped', int((m[2] or 0) + #dropped)) end
tell(log, entry, 'trim', '-', ARGV[1], m[1] ~= ARGV[1])
return {'OK', int(ms), #bodies + #records, dropped, swept, cursors, math.max(surplus - #dropped, 0), keys}
