-- flowmark: retries, cancels or removes a flow, or has the sweeper check its jobs
-- KEYS  1 record HASH  2 failures ZSET  3 ids HASH  4 due ZSET  5 poke LIST  6 all ZSET  7 running ZSET  8 completed ZSET
--       9 failed ZSET  10 cancelled ZSET
-- ARGV  1 age_ms (as in enqueue)  2 uid  3 act (retry, cancel, remove or check)  4 token (random)
-- REPLY OK ms | GONE ms | WRONG ms state (it forbids the act; also cancelling) | OLD ms
-- AGAIN OK: the record keeps the token of the last call of each act
-- WHY   It needs no revision, or a client would never win against a busy sweeper. It changes the revision, so the
--       sweeper reads the mark before its next save.
local uid, act, token = ARGV[2], ARGV[3], ARGV[4]
if ms - ARGV[1] > 300000 then return {'OLD', int(ms)} end
local state, id, order, round, cancelling, last = unpack(call('HMGET', record, 'state', 'id', 'order', 'round', 'cancel', act))
check_keys('HLEN', ids)
check_keys('ZCARD', failures, due, all, running, completed, failed, cancelled)
local poked = call('LLEN', poke) > 0
local done = last == token or act == 'cancel' and cancelling
if not done and (not state or state == 'removed') then return {'GONE', int(ms)} end
local allowed = state ~= 'running'
if act ~= 'remove' then allowed = state ~= 'completed' and not cancelling end
if not done and not allowed then return {'WRONG', int(ms), state == 'running' and cancelling and 'cancelling' or state} end

call('ZREM', due, '') -- opener
if not done and act == 'remove' then
  call('HSET', record, 'revision', token, act, token)
  call('ZADD', due, int(ms + memory), uid) -- until then a late enqueue must find its job
  move_flow(uid, id, order, state, 'removed')
elseif not done then
  call('HSET', record, 'revision', token, act, token, 'mark', token)
  if act == 'retry' then
    call('HSET', record, 'round', int(math.max(ms, (round or 0) + 1)))
    call('UNLINK', failures)
  end
  call('ZADD', due, int(ms), uid)
  move_flow(uid, id, order, state, 'running')
  if not poked then call('LPUSH', poke, '1') end
end
return {'OK', int(ms)}
