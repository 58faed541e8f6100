-- reply counts what was done, wakes others if work is left, and returns the answer.
local function reply(q, verdicts, got)
  local m, entry = q.meta, q.entry
  local set = {}
  local function put(field, value) set[#set + 1] = field; set[#set + 1] = int(value) end
  if got.count > 0 then put('fence', got.fence) put('claimed', (m[13] or 0) + got.count) end
  if q.head > tonumber(m[1] or 0) then put('head', q.head) end
  local minute = int(floor(ms / 60000))
  for i, field in ipairs({'completed', 'failed', 'retried', 'dead', 'cancelled', 'stale', 'promoted', 'orphans'}) do
    if n[field] > 0 then
      put(field, (m[4 + i] or 0) + n[field])
      call('HINCRBY', minutes, minute .. ' ' .. field, int(n[field]))
    end
  end
  if n.expired > 0 then
    call('HINCRBY', meta, 'expired', n.expired)
    call('HINCRBY', minutes, minute .. ' expired', n.expired)
  end
  if n.stalled then
    call('HINCRBY', meta, 'stalled', n.stalled)
    call('HINCRBY', minutes, minute .. ' stalled', n.stalled)
  end
  if #set > 0 then call('HSET', meta, unpack(set)) end
  local queued = call('ZCARD', waiting) + call('LLEN', fifo) -- with gaps
  if queued > 0 and not q.woken then ring(waiting, fifo, wake, q.paused, q.limit, q.running) end
  local earliest = (q.delayed or q.postponed > 0) and call('ZRANGE', delayed, '0', '0', 'WITHSCORES')[2]
  if earliest and q.postponed > 0 and not q.poked and (not q.first or tonumber(earliest) < tonumber(q.first)) then call('LPUSH', poke, '1') end
  if entry and ARGV[4] == '1' and not gone then note(entry, 'bye', session) end
  tell(log, entry, 'exchange', session, (poll or session == '-') and '0' or ARGV[2])
  local mine = {}
  if q.marks > 0 then
    local some = call('SRANDMEMBER', cancels, 100)
    local owned = #some > 0 and call('HMGET', active, unpack(some)) or {}
    for i = 1, #some do
      if owned[i] and match(owned[i], ' (.*)$') == session then mine[#mine + 1] = some[i] end
    end
  end
  return {gone and 'GONE' or 'OK', int(ms), verdicts, got.jobs, q.paused or '', mine,
    q.gappy and queued - call('SCARD', gaps) or queued, earliest or '', got.passed, got.since, got.tries, q.limit or ''}
end

