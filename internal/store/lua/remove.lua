-- remove: deletes jobs by id, in whatever state they are
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 completed ZSET  10 cancelled ZSET  11 cancels SET  12 senders HASH  13 meta HASH  14 minutes HASH  15 wake LIST
--       16 log LIST  17 results HASH  18 lines HASH  19 ends STREAM  20 timers ZSET  21 adds HASH  22 groups HASH  23 saved HASH
--       24 output HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 from (the states that a job may have, '' for any)
--       5 force (1: remove an active job too; 'spare': remove neither an active job nor the dead head of a strict group)
--       then per job: id
-- REPLY OK ms outcomes, with one letter per id:
--         W, D, A, X, C, K  the job is removed; it was waiting, delayed, active, dead, completed or cancelled
--         R                 it is active, and stays
--         H                 it is the dead head of a strict group, and stays
--         F                 only its reserved id is left
--         M                 its state is not among from
--         N                 there is no such job
--         L                 later: the call has read too many bytes, so the client must send this id again
--       | STALE ms | OLD ms
-- AGAIN A repeat with the same turn returns the outcomes of the first call: see refused in prelude.lua.
-- WHY   An operator deletes jobs together with their errors, results and output, and a deleted job must not come back.
--       An active job loses its token, so Redis refuses the result that its handler reports later. If a caller chose
--       the job's id, the header stays until 10 minutes after the job's end, because another process may still repeat
--       the enqueue.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local from, force = ARGV[4], ARGV[5] == '1'
local paused, limit, logged = unpack(call('HMGET', meta, 'paused', 'limit', 'log'))
local running = call('HLEN', active)
check_keys('HLEN', jobs, tries, minutes, results, lines, adds, groups, saved, output)
check_keys('ZCARD', waiting, delayed, dead, completed, cancelled, timers)
check_keys('SCARD', gaps, cancels)
check_keys('LLEN', fifo, wake)
local entry = opened(logged)

local sets = {waiting, delayed, dead, completed, cancelled}
local states = {'waiting', 'delayed', 'dead', 'completed', 'cancelled'}
local letters = {waiting = 'W', delayed = 'D', active = 'A', dead = 'X', completed = 'C', cancelled = 'K'}
local seen, stopped, bytes, removed = {}, {}, 0, 0

-- where returns the state of a job. Unless the job is active, the key that holds its id and its score there follow.
local function where(id)
  if call('HEXISTS', active, id) == 1 then return 'active' end
  for j = 1, #sets do
    local score = call('ZSCORE', sets[j], id)
    if score then return states[j], sets[j], tonumber(score) end
  end
  if lined(id, call('HGET', jobs, id)) then return 'waiting', fifo end
end

local function remove(id)
  if bytes >= most then return 'L' end
  local state, place, score = where(id)
  if seen[id] or not state then return 'N' end
  if from ~= '' and not string.find(from, state, 1, true) then return 'M' end
  if state == 'active' and not force then return 'R' end
  seen[id] = true
  local body = call('HGET', jobs, id)
  if not body then return 'N' end
  bytes = bytes + #body
  if (place == completed or place == cancelled) and placeholder(body) then return 'F' end
  if ARGV[5] == 'spare' and place == dead and is_strict_head(id, body) then return 'H' end
  removed = removed + 1
  local reserved = remove_job(id, body, place, score)
  unblock_group(body)
  if state == 'active' then stopped[#stopped + 1] = id end
  -- An interrupted promotion may have left the id in delayed too.
  if state == 'active' or place == waiting then withdraw(id, delayed) end
  if entry then note(entry, 'remove', id, state, reserved) end
  return letters[state]
end

local outcomes = {}
for i = 6, #ARGV do outcomes[#outcomes + 1] = remove(ARGV[i]) end
local all = table.concat(outcomes)
deactivate(stopped, stopped)

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
write_moves()
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
add_count('removed', removed)
ring(paused, limit, running - #stopped)
tell(entry, 'remove', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
