-- remove: deletes jobs from any place
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 completed ZSET  10 cancelled ZSET  11 cancels SET  12 senders HASH  13 meta HASH  14 minutes HASH  15 wake LIST
--       16 log LIST  17 results HASH  18 lines HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 from (the place where a job must be, '' for any)
--       5 force (1: an active one too)  then per job: id
-- REPLY OK ms outcomes, one letter per id: W D A X C K removed from waiting, delayed, active, dead, completed or
--       cancelled; R it is active; F only its id is left; M it is elsewhere than asked; N no such job; L later (too many
--       bytes for one step) | STALE ms | OLD ms
-- AGAIN the outcomes of the first time
-- WHY   An active job loses its token, so the result of its handler is stale and restores nothing. If a caller chose the
--       id, the header stays in completed until 10 minutes after the end: another process may still repeat the enqueue.
local jobs, tries, waiting, fifo, gaps, delayed, active, dead, completed, cancelled, cancels, senders, meta, minutes, wake, log, results, lines = unpack(KEYS)
local refusal = refused(senders, ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local m, from, force = call('HMGET', meta, 'removed', 'paused', 'limit', 'log'), ARGV[4], ARGV[5] == '1'
local sets = {waiting, delayed, dead, completed, cancelled}
local names = {'waiting', 'delayed', 'dead', 'completed', 'cancelled'}
local letters = {waiting = 'W', delayed = 'D', active = 'A', dead = 'X', completed = 'C', cancelled = 'K'}
for i = 1, #sets do call('ZCARD', sets[i]) end
local running = call('HLEN', active)
call('LLEN', fifo) call('SCARD', gaps) call('HLEN', jobs) call('HLEN', tries) call('SCARD', cancels) call('HLEN', minutes) call('LLEN', wake)
local has_results, has_lines = call('HLEN', results) > 0, call('HLEN', lines) > 0
local entry = opened(log, m[4])

local outcomes, seen, bytes, removed = {}, {}, 0, 0
local known, headers, records, bodies, off, left, cut = {}, {}, {}, {}, {}, {}, {{}, {}, {}, {}, {}}
local function where(id)
  if call('HEXISTS', active, id) == 1 then return 'active', 0 end
  for j = 1, #sets do
    local score = call('ZSCORE', sets[j], id)
    if score then return names[j], j, tonumber(score) end
  end
  if lined(id, call('HGET', jobs, id), fifo, gaps) then return 'waiting' end
end
local function take(id, place, j, score)
  local body = call('HGET', jobs, id)
  if not body then return 'N' end
  bytes = bytes + #body
  if (j == 4 or j == 5) and placeholder(body) then return 'F' end
  local until_, header = remembered(body, (not j or j < 3) and ms or j == 3 and score or score - kept(body))
  removed, records[#records + 1] = removed + 1, id
  if header then
    known[#known + 1] = until_; known[#known + 1] = id
    headers[#headers + 1] = id; headers[#headers + 1] = header
  else
    bodies[#bodies + 1] = id
  end
  if not j then left[#left + 1] = id
  elseif j == 0 then off[#off + 1] = id
  elseif j ~= 4 or not header then cut[j][#cut[j] + 1] = id end
  if (j or 2) < 2 and call('ZSCORE', delayed, id) then cut[2][#cut[2] + 1] = id end -- a broken promotion left it in both
  if entry then note(entry, 'remove', id, place, header and 'completed' or '-', header and int(until_) or '-') end
  return letters[place]
end
for i = 6, #ARGV do
  local id, outcome = ARGV[i], nil
  local place, j, score = where(id)
  if bytes >= most then outcome = 'L'
  elseif seen[id] or not place then outcome = 'N'
  elseif from ~= '' and from ~= place then outcome = 'M'
  elseif place == 'active' and not force then outcome = 'R'
  else
    seen[id] = true
    outcome = take(id, place, j, score)
  end
  outcomes[#outcomes + 1] = outcome
end

call('ZREM', waiting, '') -- opener
many('ZADD', completed, known) many('HSET', jobs, headers) many('SREM', cancels, off) many('SADD', gaps, left)
many('HDEL', tries, records) many('HDEL', jobs, bodies) many('HDEL', active, off)
for i = 1, #sets do many('ZREM', sets[i], cut[i]) end
if has_results then many('HDEL', results, records) end
if has_lines then many('HDEL', lines, records) end
local all = table.concat(outcomes)
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
if removed > 0 then
  call('HSET', meta, 'removed', int((m[1] or 0) + removed))
  call('HINCRBY', minutes, int(floor(ms / 60000)) .. ' removed', removed)
end
ring(waiting, fifo, wake, m[2], m[3], running - #off)
tell(log, entry, 'remove', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
