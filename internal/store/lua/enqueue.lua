-- enqueue: new jobs -> waiting or delayed
-- KEYS  1 jobs HASH  2 fifo LIST  3 active HASH  4 senders HASH  5 meta HASH  6 minutes HASH  7 wake LIST  8 log LIST
--       9 waiting ZSET  10 delayed ZSET  11 poke LIST  12 gaps SET  13 dead ZSET  14 completed ZSET  15 cancelled ZSET
--       One job with a generated id needs only the first 11, and without priority and due time only the first 8.
-- ARGV  1 client  2 turn  3 age_ms (Redis time of the client's last answer before the turn was first sent)
--       then 2 per item: id  payload; before the first one, and where it changes, '' and what holds for those that follow:
--       '<class> <delay_ms> <at_ms or nothing> <version kind max priority>', a newline, options (' c' first if ids were chosen)
-- REPLY OK ms outcomes, one letter per item: O stored, E the id exists | STALE ms | OLD ms | RETIRED ms (the queue was
--       removed: nothing is stored, the client brings it back with restore and sends the items with another turn)
-- AGAIN the outcomes of the first time
-- WHY   A client without a reply repeats the turn, and nothing is stored twice. HSET jobs is the first write: if Redis
--       is full it refuses this one, and nothing is stored.
local jobs, fifo, active, senders, meta, minutes, wake, log, waiting, delayed, poke, gaps, dead, completed, cancelled = unpack(KEYS)
local refusal = refused(senders, ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local m = call('HMGET', meta, 'enqueued', 'paused', 'limit', 'log', 'retired', 'lined')
if m[5] then return {'RETIRED', int(ms)} end
call('HLEN', minutes)
local entry, stamp = opened(log, m[4]), int(ms)

-- terms returns class, due time, the due time as text if one was given, header, whether the
-- ids were chosen, and the attempts for the log.
local function terms(text)
  local class_, delay_ms, at_ms, head, tail = match(text, '^(%d) (%S+) (%S*) ([^\n]*)\n(.*)$')
  local due, given = ms, false
  if at_ms ~= '' or delay_ms ~= '0' then
    due = tonumber(at_ms) or ms + delay_ms
    given = int(due)
  end
  return tonumber(class_), due, given, head .. ' ' .. stamp .. (given and ' d' .. given or '') .. tail .. '\n',
    tail ~= '' and string.sub(tail, 1, 2) == ' c', entry and match(head, '^%d+ %S+ (%d+)')
end

-- Short path: one job with a generated id. No key can have that id, so only the keys that
-- this call writes are checked. The first write checks its own key.
if not gaps then
  local text, id, payload = unpack(ARGV, 5)
  local in_fifo, signal = m[6] or '0', false
  local class_, due, given, header, _, attempts_ = terms(text)
  if due > ms then
    local first = call('ZRANGE', delayed, '0', '0', 'WITHSCORES')[2]
    signal = (not first or due < floor(tonumber(first))) and call('LLEN', poke) == 0
  else
    if class_ == usual then call('LLEN', fifo) else call('ZCARD', waiting) end
    signal = not m[2] and call('LLEN', wake) == 0 and (not m[3] or call('HLEN', active) < tonumber(m[3]))
  end
  call('HSET', jobs, id, header .. payload)
  if due > ms then
    call('ZADD', delayed, due + class_ / 16, id)
  elseif class_ == usual then
    call('RPUSH', fifo, id)
    in_fifo = int(in_fifo + 1)
  else
    call('ZADD', waiting, int(rank(class_, call('HINCRBY', meta, 'sequence', '1'))), id)
  end
  call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. stamp .. ' O')
  call('HSET', meta, 'enqueued', int((m[1] or 0) + 1), 'lined', in_fifo)
  call('HINCRBY', minutes, fmt('%d enqueued', floor(ms / 60000)), '1')
  if signal and due > ms then call('LPUSH', poke, '1') elseif signal then call('LPUSH', wake, '1') end
  if entry then note(entry, 'store', id, due <= ms and 'waiting' or 'delayed', given or '-', attempts_ or '-') end
  tell(log, entry, 'enqueue', ARGV[1], ARGV[2])
  return {'OK', stamp, 'O'}
end

local first = call('ZRANGE', delayed, '0', '0', 'WITHSCORES')
local running = call('HLEN', active)
call('HLEN', jobs) call('ZCARD', waiting) call('LLEN', fifo) call('SCARD', gaps) call('ZCARD', dead) call('ZCARD', completed)
call('ZCARD', cancelled) call('LLEN', wake)
local poked = call('LLEN', poke)

local earliest = tonumber(first[2] or math.huge)
local seen, outcomes, bodies, ready, classes, dues, again = {}, {}, {}, {}, {}, {}, {}
local stored, earlier = 0, false
local class_, due, given, header, given_ids, attempts_
for i = 4, #ARGV, 2 do
  local id = ARGV[i]
  if id == '' then
    class_, due, given, header, given_ids, attempts_ = terms(ARGV[i + 1])
  elseif given_ids and (seen[id] or call('HEXISTS', jobs, id) == 1) then
    outcomes[#outcomes + 1] = 'E'
    if entry then note(entry, 'exists', id) end
  else
    stored = stored + 1
    outcomes[#outcomes + 1] = 'O'
    if given_ids then seen[id] = true; again[#again + 1] = id end
    bodies[2 * stored - 1], bodies[2 * stored] = id, header .. ARGV[i + 1]
    if due <= ms then
      local n = #ready + 1
      ready[n], classes[n] = id, class_
    else
      dues[#dues + 1] = due + class_ / 16
      dues[#dues + 1] = id
      if due < floor(earliest) then earliest, earlier = due, true end
    end
    if entry then note(entry, 'store', id, due <= ms and 'waiting' or 'delayed', given or '-', attempts_ or '-') end
  end
end

many('HSET', jobs, bodies)
admit(waiting, fifo, gaps, meta, ready, classes)
many('ZADD', delayed, dues)
-- what an earlier job of the same id may have left where its body is no more
many('ZREM', dead, again) many('ZREM', completed, again) many('ZREM', cancelled, again)
local all = table.concat(outcomes)
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. stamp .. ' ' .. all)
if stored > 0 then
  call('HSET', meta, 'enqueued', int((m[1] or 0) + stored))
  call('HINCRBY', minutes, int(floor(ms / 60000)) .. ' enqueued', stored)
end
ring(waiting, fifo, wake, m[2], m[3], running)
if earlier and poked == 0 then call('LPUSH', poke, '1') end
tell(log, entry, 'enqueue', ARGV[1], ARGV[2])
return {'OK', stamp, all}
