-- reply counts what was done, wakes others if work is left, and returns the answer.
local function reply(q, verdicts, got)
  local entry, before_counters = q.entry, #q.fields - #counters
  local set = {}
  local function put(field, value) set[#set + 1] = field; set[#set + 1] = int(value) end
  if got.count > 0 then put('fence', got.fence) put('claimed', q.claimed + got.count) end
  local minute = int(floor(ms / 60000))
  for i, field in ipairs(counters) do
    if n[field] > 0 then
      put(field, (q.fields[before_counters + i] or 0) + n[field])
      call('HINCRBY', minutes, minute .. ' ' .. field, int(n[field]))
    end
  end
  add_count('expired', n.expired)
  add_count('stalled', n.stalled or 0)
  if #set > 0 then call('HSET', meta, unpack(set)) end
  local queued = (q.ranked and call('ZCARD', waiting) or 0) + call('LLEN', fifo) -- with gaps
  if got.throttled then queued, q.gappy = 0, false end -- or the nodes would ask without a pause
  if queued > 0 and not q.woken then ring(q.paused, q.limit, q.running) end
  local earliest = (q.delayed or q.postponed > 0) and call('ZRANGE', delayed, '0', '0', 'WITHSCORES')[2]
  if earliest and q.postponed > 0 and not q.poked and (not q.first or tonumber(earliest) < tonumber(q.first)) then call('LPUSH', poke, '1') end
  if entry and ARGV[4] == '1' and not gone then note(entry, 'bye', session) end
  tell(entry, 'exchange', session, (poll or session == '-') and '0' or ARGV[2])
  local mine = {}
  if q.marks > 0 then
    local some = call('SRANDMEMBER', cancels, 100)
    local owned = #some > 0 and call('HMGET', active, unpack(some)) or {}
    for i = 1, #some do
      if owned[i] and match(owned[i], ' (.*)$') == session then mine[#mine + 1] = some[i] end
    end
  end
  return {gone and 'GONE' or 'OK', int(ms), verdicts, got.jobs, q.paused or '', mine,
    q.gappy and queued - call('SCARD', gaps) or queued, earliest or '', got.passed, got.since, got.tries, q.limit or '', got.again}
end

