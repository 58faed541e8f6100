-- flowmark: records a request to retry, cancel or remove a flow, to skip its failed jobs, or to check its jobs
-- KEYS  1 record HASH  2 failures ZSET  3 ids HASH  4 due ZSET  5 poke LIST  6 all ZSET  7 running ZSET  8 completed ZSET
--       9 failed ZSET  10 cancelled ZSET  11 errors HASH  12 outdated ZSET
-- ARGV  1 age_ms (as in enqueue)  2 uid  3 act (retry, rerun, cancel, remove, skip or check)  4 token (random)
--       5 seen (how many started steps the client has seen. Only a retry compares it, and not if it is '')
--       then per item, for skip: the number of a job; for check: r (a job was revived) or d (defer it),
--       followed by the index of a step
-- REPLY OK ms skipped (how many of the given jobs are skipped) | GONE ms (there is no such flow)
--       | WRONG ms state (the flow's state, or 'cancelling', forbids the act) | OLD ms
--       | CHANGED ms (another step has started meanwhile, so the client must check its retry again)
-- AGAIN A repeat returns OK, because the record keeps the token of the last call of each act.
-- WHY   Only the sweeper changes the jobs of a flow. A client that wants to retry or cancel a flow just writes a mark
--       into the flow's record, and wakes the sweeper, which then does the work. (A rerun is a retry that includes the
--       outdated steps.)
--
--       The sweeper saves a flow only if the record's revision is unchanged. This script needs no revision, because a
--       client would never win that race against a busy sweeper. But it changes the revision, so that the sweeper must
--       read the mark before its next save.
--
--       When a failed flow is removed, the sweeper ends its jobs at once, as after a cancel. flowrules/holds.go
--       explains the marks, such as 'skipped', in the errors of jobs.
local uid, act, token = ARGV[2], ARGV[3], ARGV[4]
if ms - ARGV[1] > 300000 then return {'OLD', int(ms)} end
local state, id, order, round, cancelling, last = unpack(call('HMGET', record, 'state', 'id', 'order', 'round', 'cancel', act))
check_keys('HLEN', ids, errors)
check_keys('ZCARD', failures, due, all, running, completed, failed, cancelled, outdated)
local poked = call('LLEN', poke) > 0
local done = last == token or act == 'cancel' and cancelling and state ~= 'removed'
if not done and (not state or state == 'removed') then return {'GONE', int(ms)} end
local allowed = state ~= 'running'
if act ~= 'remove' then allowed = (state ~= 'completed' or act == 'rerun') and not cancelling end
if not done and not allowed then return {'WRONG', int(ms), state == 'running' and cancelling and 'cancelling' or state} end
if not done and act == 'retry' and ARGV[5] ~= '' then
  local _, started = string.gsub(call('HGET', record, 'status'), '"t".%d', '') -- Progress.StartedAt
  if started ~= tonumber(ARGV[5]) then return {'CHANGED', int(ms)} end
end

local retried = act == 'check' and not done and #ARGV > 5 and (call('HGET', record, 'retried') or '')
local marked, skipped = {}, 0
for i = 6, #ARGV do
  if retried then retried = string.gsub(retried, ' ' .. ARGV[i] .. '=%d+', '') .. ' ' .. ARGV[i] .. '=' .. int(ms) end
  local failed_in, text = match(call('HGET', errors, ARGV[i]) or '', '^(%d+) (.*)$')
  if text and match(text, '^ skipped ') then
    skipped = skipped + 1
  elseif text and not done and not match(text, '^ held ') and call('ZSCORE', failures, ARGV[i]) then
    skipped = skipped + 1
    append(marked, ARGV[i], failed_in .. '  skipped ' .. text)
  end
end

call('ZREM', due, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
many('HSET', errors, marked)
if retried then call('HSET', record, 'retried', retried) end
if not done and act == 'remove' and state == 'failed' then
  call('HSET', record, 'revision', token, act, token, 'mark', token, 'cancel', token, 'closing', '1')
  call('ZADD', due, int(ms), uid)
  move_flow(uid, id, order, state, 'removed')
  if not poked then call('LPUSH', poke, '1') end
elseif not done and act == 'remove' then
  call('HSET', record, 'revision', token, act, token)
  call('ZADD', due, int(ms + memory), uid) -- until then, a repeated enqueue must still find its job
  move_flow(uid, id, order, state, 'removed')
elseif not done then
  call('HSET', record, 'revision', token, act, token, 'mark', token)
  if act == 'retry' or act == 'rerun' then
    round = int(math.max(ms, (round or 0) + 1))
    call('HSET', record, 'round', round)
    if act == 'rerun' then call('HSET', record, 'rerun_round', round) end
    call('UNLINK', failures)
  end
  call('ZADD', due, int(ms), uid)
  move_flow(uid, id, order, state, 'running')
  if not poked then call('LPUSH', poke, '1') end
end
return {'OK', int(ms), skipped}
