-- reclaim: what a dead session holds -> waiting, delayed, dead or cancelled
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 delayed ZSET  6 active HASH  7 holders HASH  8 dead ZSET
--       9 cancelled ZSET  10 cancels SET  11 meta HASH  12 minutes HASH  13 wake LIST  14 poke LIST  15 log LIST
--       16 ends STREAM
-- ARGV  1 epoch  2 session  3 node  4 culprit (the job that killed the node, '' if that is not known)  then per job: id
-- REPLY OK ms moved (id place ...) looked (ids, from the first on, that were looked at) known (1: the session was marked
--       gone before) | FENCED ms epoch
-- AGAIN nothing more to do
-- WHY   Marks the session as gone before any job moves. The sweeper makes the first call without ids. After it the
--       session can claim nothing more, so the list of its jobs is complete. A crash uses an attempt only if the job
--       clearly caused it; then its earlier crashes count too. After the first two crashes a job goes to the head of its
--       class, since it has waited already. After later ones it is delayed, since it may be what kills its nodes.
local jobs, tries, waiting, fifo, delayed, active, holders, dead, cancelled, cancels, meta, minutes, wake, poke, log, ends = unpack(KEYS)
local epoch, session, node, culprit = ARGV[1], ARGV[2], ARGV[3], ARGV[4]
local m = call('HMGET', meta, 'epoch', 'head', 'stalled', 'dead', 'cancelled', 'paused', 'limit', 'log', 'ends')
if tonumber(m[1] or 0) > tonumber(epoch) then return {'FENCED', int(ms), m[1]} end
local holder = call('HGET', holders, session)
local running, marks = call('HLEN', active), call('SCARD', cancels)
call('HLEN', jobs) call('HLEN', tries) call('ZCARD', waiting) call('LLEN', fifo) call('ZCARD', delayed) call('ZCARD', dead)
call('ZCARD', cancelled) call('HLEN', minutes) call('LLEN', wake)
local poked = call('LLEN', poke)
local entry = opened(log, m[8])
local mark = not holder or string.sub(holder, 1, 4) ~= 'gone'
if entry and mark then note(entry, 'gone', session) end

-- free ends the line of a crash that cost no attempt; internal/store/attempts.go reads it.
local free = ', no attempt spent"'

-- verdict says whether a crash costs an attempt, whether it is the last one, and what its line says.
local function verdict(id, stalls, allowed)
  local text = 'the only suspect when the node died or was cut off'
  if id == culprit then return true, false, '"' .. text .. '"' end
  if allowed == 1 then return true, true, '"may run only once, and the node died or was cut off"' end
  text = '"not ' .. text
  if stalls >= allowed + 5 then return true, true, text .. ', but it ran on ' .. int(stalls) .. ' such nodes"' end
  return false, false, text .. free
end

-- stall returns whether the job is dead, how many nodes died with it, and its new record. The lines are newest first,
-- ten at most: what a node writes with its settlement (internal/store/attempts.go).
local function stall(id, record, allowed)
  local before, stalls, unserved, count, lines = match(record, '^(%d+) (%d+) (%d+) (%d+)\n?(.*)$')
  before, stalls, count = tonumber(before or 0), (stalls or 0) + 1, (count or 0) + 1
  local costs, last, text = verdict(id, stalls, allowed)
  local list, crashes, spent = {''}, 1, costs and before + 1 or before
  for line in string.gmatch(lines or '', '[^\n]+') do
    if costs and crashes < stalls and match(line, '^%d+ %d+ %S+ stalled ') then -- of this life of the job
      crashes = crashes + 1
      if string.sub(line, -#free) == free then
        spent, line = spent + 1, string.sub(line, 1, -#free - 1) .. '"'
      end
    end
    if #list < 10 then list[#list + 1] = line end
  end
  list[1] = int(ms) .. ' ' .. int(costs and spent or before + 1) .. ' ' .. node .. ' stalled ' .. text
  return last or spent >= allowed, stalls,
    int(spent) .. ' ' .. int(stalls) .. ' ' .. (unserved or '0') .. ' ' .. int(count) .. '\n' .. table.concat(list, '\n')
end

local head, n, moved, seen = tonumber(m[2] or 0), {stalled = 0, dead = 0, cancelled = 0}, {}, {}
local bytes, looked, news = 0, 0, {}
local newtries, ranks, dues, died, ceased, trimmed, unmark, forget, off = {}, {}, {}, {}, {}, {}, {}, {}, {}
local function move(list, score, id, place)
  list[#list + 1] = score; list[#list + 1] = id
  moved[#moved + 1] = id; moved[#moved + 1] = place
end
local function told(id, token, place, record, due, till)
  local f, whose = halves(token)
  if not record then record = call('HGET', tries, id) end
  note(entry, 'reclaim', id, place == 'nowhere' and '-' or place, f, whose, attempts(record), due and int(due) or '-', till and int(till) or '-')
end
for i = 5, #ARGV do
  if bytes >= most then break end
  local id = ARGV[i]
  looked = looked + 1
  local token = call('HGET', active, id)
  if token and not seen[id] and match(token, ' (.*)$') == session then
    seen[id], off[#off + 1] = true, id
    local body = call('HGET', jobs, id)
    bytes = bytes + (body and #body or 0)
    local value, due, till
    if not body then
      unmark[#unmark + 1] = id
      forget[#forget + 1] = id; moved[#moved + 1] = id; moved[#moved + 1] = 'nowhere'
    elseif marks > 0 and call('SISMEMBER', cancels, id) == 1 then
      local keep, header = kept(body)
      n.cancelled, unmark[#unmark + 1] = n.cancelled + 1, id
      if keep > 0 then
        till = ms + keep
        move(ceased, till, id, 'cancelled')
        if header then trimmed[#trimmed + 1] = id; trimmed[#trimmed + 1] = header end
      else
        forget[#forget + 1] = id; moved[#moved + 1] = id; moved[#moved + 1] = 'cancelled'
      end
    else
      local over, stalls, record = stall(id, call('HGET', tries, id) or '', tonumber(match(body, '^%d+ %S+ (%d+) ') or 1))
      n.stalled, value = n.stalled + 1, record
      newtries[#newtries + 1] = id; newtries[#newtries + 1] = record
      if over then
        n.dead = n.dead + 1
        move(died, ms, id, 'dead')
      elseif stalls <= 2 then
        head = head + 1
        move(ranks, rank(class(body), -head), id, 'waiting')
      else
        due = ms + math.min((stalls - 1) * (stalls - 1), 86400) * 1000
        move(dues, due + class(body) / 16, id, 'delayed')
      end
    end
    local place = moved[#moved]
    if (place == 'dead' or place == 'cancelled') and awaited(body, m[9]) then news[#news + 1] = id; news[#news + 1] = place end
    if entry then told(id, token, place, value, due, till) end
  end
end

call('ZREM', waiting, '') -- opener
if mark then call('HSET', holders, session, 'gone ' .. int(ms)) end
many('HSET', tries, newtries) many('ZADD', waiting, ranks) many('ZADD', delayed, dues) many('ZADD', dead, died)
many('ZADD', cancelled, ceased) many('HSET', jobs, trimmed) many('SREM', cancels, unmark)
many('HDEL', jobs, forget) many('HDEL', tries, forget) many('HDEL', active, off)
if m[1] ~= epoch then call('HSET', meta, 'epoch', epoch) end
if #ranks > 0 then call('HSET', meta, 'head', int(head)) end
for i, field in ipairs({'stalled', 'dead', 'cancelled'}) do
  if n[field] > 0 then
    call('HSET', meta, field, int((m[2 + i] or 0) + n[field]))
    call('HINCRBY', minutes, int(floor(ms / 60000)) .. ' ' .. field, n[field])
  end
end
ring(waiting, fifo, wake, m[6], m[7], running - #off)
if #dues > 0 and poked == 0 then call('LPUSH', poke, '1') end
announce(ends, news)
tell(log, entry, 'reclaim', '-', epoch, m[1] ~= epoch)
return {'OK', int(ms), moved, looked, mark and 0 or 1}
