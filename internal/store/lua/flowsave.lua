-- flowsave: stores what the sweeper has decided for some flows: their new status, and the changes of their jobs
-- KEYS  1 ids HASH  2 due ZSET  3 all ZSET  4 running ZSET  5 completed ZSET  6 failed ZSET  7 cancelled ZSET
--       8 queues SET  9 copies ZSET  10 failing ZSET  11 outdated ZSET
--       and for each flow: 12 record HASH  13 entries HASH  14 open ZSET  15 errors HASH  16 failures ZSET
-- ARGV  1 new_revision  then 7 per item, which is a flow: uid; the revision that its pass has read ('' for a flow that
--       never started); its state (also removed: hidden until it is deleted, and deleted); its status; the time of its
--       next pass; 1 if a step is outdated; and the changes of its jobs, each as
--       <verb><number> <size of member> <size of value> <member in open><value>
--       verbs: A added and C completed (value: its entry)  F failed (value: its error)  O open again
--       S skipped (value: its entry; it keeps its error)  K a kept payload (value: its entry)
--       X not open any more under this id  W deferred (value: its mark in errors)
--       R recorded results that their queue still has (only member: the queue and the ids)
-- REPLY OK ms outcomes, one letter per flow: S saved, C not saved because its revision has changed
-- AGAIN A repeat returns C for each flow, because the first call has changed the revisions.
-- WHY   In a pass, the sweeper reads a flow's record, decides what happens next, and saves the result here. A save
--       needs the revision that the pass has read, so neither a second sweeper nor a lost reply can do harm. Revisions
--       are random, because after a failover a counter could give the same number to a different content.
--
--       The changes of a flow share one argument, because some services allow only 3,999 arguments in a call.
local SHARED_KEYS, FLOW_KEYS, FLOW_ARGS = 11, 5, 7

-- select_flow points the variables of a flow's keys at the keys of flow n of this call.
local function select_flow(n)
  record, entries, open, errors, failures = unpack(KEYS, SHARED_KEYS + FLOW_KEYS * (n - 1) + 1, SHARED_KEYS + FLOW_KEYS * n)
end

-- All checks come first. current has the fields of each record that may be saved.
local outcomes, current, has_errors, any_moves = {}, {}, {}, false
for i = 2, #ARGV, 7 do
  local n, uid, read_revision, state, changes = #outcomes + 1, ARGV[i], ARGV[i + 1], ARGV[i + 2], ARGV[i + 6]
  select_flow(n)
  local fields = call('HMGET', record, 'revision', 'state')
  local revision, old_state = fields[1], fields[2]
  outcomes[n] = 'C'
  if (revision or '') == read_revision and not current[uid] then
    outcomes[n], current[uid], any_moves = 'S', fields, any_moves or state ~= old_state
    has_errors[uid] = call('HLEN', errors) > 0
    if changes ~= '' or has_errors[uid] then
      call('HLEN', entries)
      call('ZCARD', open)
      call('ZCARD', failures)
    end
  end
end
check_keys('ZCARD', copies, failing)
if any_moves then
  check_keys('HLEN', ids)
  check_keys('ZCARD', all, running, completed, failed, cancelled, outdated)
  check_keys('SCARD', queues)
end
call('ZREM', due, '') -- opener

-- extended adds one or two values to a list that may not exist yet, and returns the list. Most saves need few lists.
local function extended(list, first, second)
  if not list then return {first, second} end
  append(list, first, second)
  return list
end

-- write_changes applies the changes of the selected flow's jobs, and says whether it has stored an error.
local function write_changes(uid, changes)
  local values, added, done, new_errors, ranks, cleared, recorded, unranked
  local at = 1
  while at <= #changes do
    local verb, number, member_size, value_size, from = match(changes, '^(%u)(%d*) (%d+) (%d+) ()', at)
    at = from + member_size + value_size
    local member, value = string.sub(changes, from, from + member_size - 1), string.sub(changes, from + member_size, at - 1)
    if verb == 'A' or verb == 'C' or verb == 'K' or verb == 'S' then values = extended(values, number, value) end
    if verb == 'A' then added = extended(added, number, member) end
    if verb == 'C' or verb == 'X' or verb == 'S' then done = extended(done, member) end
    if verb == 'F' or verb == 'W' then new_errors = extended(new_errors, number, value) end
    if verb == 'F' then
      ranks = extended(ranks, number, number)
    elseif verb == 'W' or verb == 'S' then
      unranked = extended(unranked, number)
    elseif verb == 'R' then
      recorded = extended(recorded, int(ms), member)
    elseif has_errors[uid] and verb ~= 'A' then
      cleared = extended(cleared, number)
    end
  end
  if values then many('HSET', entries, values) end
  if added then many('ZADD', open, added) end
  if done then many('ZREM', open, done) end
  if new_errors then many('HSET', errors, new_errors) end
  if ranks then many('ZADD', failures, ranks) end
  if cleared then many('HDEL', errors, cleared) end
  if cleared then many('ZREM', failures, cleared) end
  if unranked then many('ZREM', failures, unranked) end
  if recorded then many('ZADD', copies, recorded) end
  return new_errors ~= nil
end

local next_passes = {}
local function save(uid, _, state, status, due_ms, has_outdated, changes)
  local old_state, may_fail = current[uid][2], has_errors[uid]
  if state == 'deleted' then
    call('UNLINK', record, entries, open, errors, failures)
    call('ZREM', due, uid)
    if call('ZCARD', due) == 0 then call('DEL', queues) end
    if may_fail then call('ZREM', failing, uid) end
    return
  end
  may_fail = write_changes(uid, changes) or may_fail
  call('HSET', record, 'revision', ARGV[1], 'status', status)
  append(next_passes, due_ms, uid)
  local is_outdated = state == 'completed' and has_outdated == '1'
  if state == old_state and not is_outdated and not may_fail then return end
  local id, order = unpack(call('HMGET', record, 'id', 'order'))
  move_flow(uid, id, order, old_state, state)
  if is_outdated then call('ZADD', outdated, order, uid) end
  if may_fail and state == 'running' and call('ZCARD', failures) > 0 then
    call('ZADD', failing, order, uid)
  elseif may_fail then
    call('ZREM', failing, uid)
  end
end

for n = 1, #outcomes do
  if outcomes[n] == 'S' then
    select_flow(n)
    save(unpack(ARGV, FLOW_ARGS * (n - 1) + 2, FLOW_ARGS * n + 1))
  end
end
many('ZADD', due, next_passes)
return {'OK', int(ms), table.concat(outcomes)}
