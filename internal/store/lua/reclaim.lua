-- reclaim: takes the active jobs from a dead session, and makes them waiting, delayed, dead or cancelled
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 delayed ZSET  6 active HASH  7 holders HASH  8 dead ZSET
--       9 cancelled ZSET  10 cancels SET  11 meta HASH  12 minutes HASH  13 wake LIST  14 poke LIST  15 log LIST
--       16 ends STREAM  17 completed ZSET  18 lines HASH  19 saved HASH  20 progress HASH
-- ARGV  1 epoch (the sweeper's election number)  2 session  3 node (its name)
--       4 culprit (the job that has killed the node, or '' if that is not known)  then per job: id
-- REPLY OK ms moved (id state ...) looked (how many of the first ids were examined) known (1: the session was already
--       marked as gone) | FENCED ms epoch (of a newer sweeper)
-- AGAIN A repeat finds nothing left to do.
-- WHY   When a node has died, the sweeper calls this script in each queue, so that the node's jobs run again. Its first
--       call has no ids, and only marks the session as gone. After that the session can claim nothing more, so the list
--       of its jobs that the sweeper then reads is complete.
--
--       Most jobs are not the cause of a crash. After its first two crashes, a job goes to the front of its priority,
--       because it has already waited. After later crashes it is delayed, because it may be what kills its nodes: by 4
--       s after the third crash, by 9 s after the fourth, and so on.
--
--       A crash costs an attempt only if the job clearly caused it, and then the job's earlier crashes count too. There
--       are two exceptions, which make the job dead: it may run only once, or it has seen 5 more crashes than it has
--       attempts.
local epoch, session, node, culprit = ARGV[1], ARGV[2], ARGV[3], ARGV[4]
local last_epoch, paused, limit, logged, listened_until = unpack(call('HMGET', meta, 'epoch', 'paused', 'limit', 'log', 'ends'))
if tonumber(last_epoch or 0) > tonumber(epoch) then return {'FENCED', int(ms), last_epoch} end
local holder = call('HGET', holders, session)
local running, marks, poked = call('HLEN', active), call('SCARD', cancels), call('LLEN', poke)
check_keys('HLEN', jobs, tries, minutes, lines, saved)
check_keys('ZCARD', waiting, delayed, dead, completed, cancelled)
check_keys('LLEN', fifo, wake)
local entry, listening = opened(logged), has_listener(listened_until)
local mark = not holder or string.sub(holder, 1, 4) ~= 'gone'
if entry and mark then note(entry, 'gone', session) end

-- free ends the error line of a crash that has cost no attempt. jobdata/history.go reads this text.
local free = ', no attempt spent"'

-- verdict returns whether a crash costs an attempt, whether the job must end as dead, and the text of its error
-- line. stalls counts the job's crashes, and allowed is its maximum of attempts.
local function verdict(id, stalls, allowed)
  local text = 'the only suspect when the node died or was cut off'
  if id == culprit then return true, false, '"' .. text .. '"' end
  if allowed == 1 then return true, true, '"may run only once, and the node died or was cut off"' end
  text = '"not ' .. text
  if stalls >= allowed + 5 then return true, true, text .. ', but it ran on ' .. int(stalls) .. ' such nodes"' end
  return false, false, '"its node died or was cut off' .. free
end

-- stall adds a crash to record, a job's value of tries. It returns whether the job is dead, how many crashes the
-- job has seen, and the new record. The record has the form that nodes write (see jobdata/history.go), with
-- up to ten error lines, the newest first.
local function stall(id, record, allowed)
  local before, stalls, count, lines = match(record, '^(%d+) (%d+) %d+ (%d+)\n?(.*)$')
  before, stalls, count = tonumber(before or 0), (stalls or 0) + 1, (count or 0) + 1
  local costs, last, text = verdict(id, stalls, allowed)
  local list, crashes, spent = {''}, 1, costs and before + 1 or before
  for line in string.gmatch(lines or '', '[^\n]+') do
    if costs and crashes < stalls and match(line, '^%d+ %d+ %S+ stalled ') then -- only crashes that stalls still counts
      crashes = crashes + 1
      if string.sub(line, -#free) == free then
        spent, line = spent + 1, string.sub(line, 1, -#free - 1) .. '"'
      end
    end
    if #list < 10 then list[#list + 1] = line end
  end
  list[1] = int(ms) .. ' ' .. int(costs and spent or before + 1) .. ' ' .. node .. ' stalled ' .. text
  return last or spent >= allowed, stalls,
    int(spent) .. ' ' .. int(stalls) .. ' 0 ' .. int(count) .. '\n' .. table.concat(list, '\n')
end

local n = {stalled = 0, dead = 0, cancelled = 0, postponed = 0}
local newtries, marked = {}, {}

-- move decides where a job goes. It returns the new state, the new record of attempts, the
-- due time of a delayed job, and until when a cancelled one is kept.
local function move(id, body)
  if not body then
    marked[#marked + 1] = id
    erase(id)
    return 'nowhere'
  end
  if marks > 0 and call('SISMEMBER', cancels, id) == 1 then
    marked[#marked + 1] = id
    n.cancelled = n.cancelled + 1
    return 'cancelled', nil, nil, finish(id, 'cancelled', body, listening)
  end
  if superseded(body) then
    n.cancelled = n.cancelled + 1
    return 'cancelled', nil, nil, finish_superseded(id, body, call('HGET', tries, id), listening)
  end
  local allowed = tonumber(match(body, HEADER_MAX_ATTEMPTS) or 1)
  local over, stalls, record = stall(id, call('HGET', tries, id) or '', allowed)
  n.stalled = n.stalled + 1
  newtries[#newtries + 1] = id
  newtries[#newtries + 1] = record
  if over then
    n.dead = n.dead + 1
    finish(id, 'dead', body, listening)
    return 'dead', record
  end
  if stalls <= 2 then
    admit_first(id, class(body))
    return 'waiting', record
  end
  local due = ms + math.min((stalls - 1) * (stalls - 1), 86400) * 1000
  n.postponed = n.postponed + 1
  postpone(id, due, class(body))
  return 'delayed', record, due
end

local function note_reclaimed(id, token, state, record, due, kept_until)
  local fence, whose = halves(token)
  local spent = attempts(record or call('HGET', tries, id))
  note(entry, 'reclaim', id, state == 'nowhere' and '-' or state, fence, whose, spent, due and int(due) or '-', kept_until and int(kept_until) or '-')
end

local has_progress = call('TYPE', progress).ok == 'hash' -- a key of another type must not stop the recovery
local moved, stopped, last_attempts, seen, bytes, looked = {}, {}, {}, {}, 0, 0
for i = 5, #ARGV do
  if bytes >= most then break end
  local id = ARGV[i]
  local token = call('HGET', active, id)
  looked = looked + 1
  if token and not seen[id] and match(token, ' (.*)$') == session then
    local body = call('HGET', jobs, id)
    local state, record, due, kept_until = move(id, body)
    seen[id] = true
    bytes = bytes + (body and #body or 0)
    stopped[#stopped + 1] = id
    moved[#moved + 1] = id
    moved[#moved + 1] = state
    if state == 'dead' or kept_until then
      last_attempts[#last_attempts + 1] = id
      local reported = state == 'dead' and has_progress and progress_note(id, token) or ''
      last_attempts[#last_attempts + 1] = reported == '' and token or token .. ';' .. reported
    end
    if entry then note_reclaimed(id, token, state, record, due, kept_until) end
  end
end
deactivate(stopped, marked)

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
if mark then call('HSET', holders, session, 'gone ' .. int(ms)) end
many('HSET', tries, newtries)
write_moves()
keep_attempts(last_attempts)
if last_epoch ~= epoch then call('HSET', meta, 'epoch', epoch) end
add_count('stalled', n.stalled)
add_count('dead', n.dead)
add_count('cancelled', n.cancelled)
ring(paused, limit, running - #stopped)
if n.postponed > 0 and poked == 0 then call('LPUSH', poke, '1') end
tell(entry, 'reclaim', '-', epoch, last_epoch ~= epoch)
return {'OK', int(ms), moved, looked, mark and 0 or 1}
