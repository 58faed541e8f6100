-- flowsave: applies the decisions of a pass to a flow
-- KEYS  1 record HASH  2 entries HASH  3 open ZSET  4 errors HASH  5 failures ZSET  6 ids HASH  7 due ZSET  8 all ZSET
--       9 running ZSET  10 completed ZSET  11 failed ZSET  12 cancelled ZSET  13 queues SET  14 copies ZSET
--       15 failing ZSET  16 outdated ZSET
-- ARGV  1 uid  2 revision (that the pass has read; '' for a flow that never started)  3 new_revision
--       4 state (also removed: hidden until it is deleted, and deleted)  5 status  6 due_ms (of the next pass)
--       7 items (for each job: <verb><number> <size of member> <size of value> <member in open><value>)
--       8 has_outdated (1: a step is outdated)
--       verbs: A added and C completed (value: its entry)  F failed (value: its error)  O open again
--       S skipped (value: its entry; it keeps its error)  K a kept payload (value: its entry)
--       X not open any more under this id  W deferred (value: its mark in errors)
--       R recorded results that their queue still has (only member: the queue and the ids)
-- REPLY OK ms | CHANGED ms
-- AGAIN CHANGED
-- WHY   Two sweepers and lost replies are harmless, since each save needs the last revision. Revisions are random: after a
--       failover a counter would give the same number to another content. The items share one argument, since some
--       services allow only 3,999.
local uid, state = ARGV[1], ARGV[4]
local revision, old_state, id, order = unpack(call('HMGET', record, 'revision', 'state', 'id', 'order'))
if (revision or '') ~= ARGV[2] then return {'CHANGED', int(ms)} end
local any_failed = call('HLEN', errors) > 0
check_keys('HLEN', entries)
check_keys('ZCARD', open, failures)
if state ~= old_state then
  check_keys('HLEN', ids)
  check_keys('ZCARD', all, running, completed, failed, cancelled, outdated)
  check_keys('SCARD', queues)
end

local values, added, done, new_errors, ranks, cleared, recorded, unranked = {}, {}, {}, {}, {}, {}, {}, {}
local function push(list, first, second)
  local length = #list
  list[length + 1] = first
  list[length + 2] = second
end
local items, at = ARGV[7], 1
while at <= #items do
  local verb, number, member_size, value_size, from = match(items, '^(%u)(%d*) (%d+) (%d+) ()', at)
  at = from + member_size + value_size
  local member, value = string.sub(items, from, from + member_size - 1), string.sub(items, from + member_size, at - 1)
  if verb == 'A' or verb == 'C' then push(values, number, value) end
  if verb == 'A' then push(added, number, member) end
  if verb == 'K' then push(values, number, value) end
  if verb == 'C' or verb == 'X' then push(done, member) end
  if verb == 'F' then
    push(new_errors, number, value)
    push(ranks, number, number)
  elseif verb == 'W' then
    push(new_errors, number, value)
    push(unranked, number)
  elseif verb == 'S' then
    push(values, number, value)
    push(done, member)
    push(unranked, number)
  elseif verb == 'R' then
    push(recorded, int(ms), member)
  elseif any_failed and verb ~= 'A' then
    push(cleared, number)
  end
end
if #recorded > 0 then call('ZCARD', copies) end
local may_fail = (any_failed or #new_errors > 0) and call('ZCARD', failing)

call('ZREM', due, '') -- opener
if state == 'deleted' then
  call('UNLINK', record, entries, open, errors, failures)
  call('ZREM', due, uid)
  if call('ZCARD', due) == 0 then call('DEL', queues) end
else
  many('HSET', entries, values)
  many('ZADD', open, added)
  many('ZREM', open, done)
  many('HSET', errors, new_errors)
  many('ZADD', failures, ranks)
  many('HDEL', errors, cleared)
  many('ZREM', failures, cleared)
  many('ZREM', failures, unranked)
  many('ZADD', copies, recorded)
  call('HSET', record, 'revision', ARGV[3], 'status', ARGV[5])
  call('ZADD', due, ARGV[6], uid)
  move_flow(uid, id, order, old_state, state)
  if state == 'completed' and ARGV[8] == '1' then call('ZADD', outdated, order, uid) end
end
if may_fail and state == 'running' and call('ZCARD', failures) > 0 then
  call('ZADD', failing, order, uid)
elseif may_fail then
  call('ZREM', failing, uid)
end
return {'OK', int(ms)}
