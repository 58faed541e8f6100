-- reply counts what the call has done, and builds its answer. It is the last step of every exchange that has not
-- taken the short path. start.lua explains the parts of the answer under REPLY.
--
-- It also tells others what this call has left for them. If jobs still wait, it wakes another node. If the call has
-- delayed a job that is due before all others, it wakes the sweeper, which would otherwise sleep too long. And it
-- lists the session's active jobs that somebody has cancelled, so that the node stops their handlers.
local function reply(queue, verdicts, got)
  if store_terms then store_terms(got) end
  local entry, before_counters = queue.entry, #queue.fields - #counters
  local set = {}
  local function put(field, value) set[#set + 1] = field; set[#set + 1] = int(value) end
  if got.count > 0 then put('fence', got.fence) put('claimed', queue.claimed + got.count) end
  local minute = int(floor(ms / 60000))
  for i, field in ipairs(counters) do
    if counts[field] > 0 then
      put(field, (queue.fields[before_counters + i] or 0) + counts[field])
      call('HINCRBY', minutes, minute .. ' ' .. field, int(counts[field]))
    end
  end
  add_count('expired', counts.expired)
  add_count('stalled', counts.stalled or 0)
  if #set > 0 then call('HSET', meta, unpack(set)) end
  local queued = (queue.ranked and call('ZCARD', waiting) or 0) + call('LLEN', fifo) -- including gaps
  local throttled = got.throttled and queued > 0 and int(queue.gappy and queued - call('SCARD', gaps) or queued) .. ' ' .. got.cause or nil
  -- Report no backlog if all jobs are throttled, because the nodes would otherwise ask again without a pause.
  if got.throttled then queued, queue.gappy = 0, false end
  if queued > 0 and not queue.woken then ring(queue.paused, queue.limit, queue.running) end
  local earliest = (queue.delayed or queue.postponed > 0) and call('ZRANGE', delayed, '0', '0', 'WITHSCORES')[2]
  if earliest and queue.postponed > 0 and not queue.poked and (not queue.first or tonumber(earliest) < tonumber(queue.first)) then call('LPUSH', poke, '1') end
  if entry and ARGV[ARG_MODE] == MODE_BYE and not gone then note(entry, 'bye', session) end
  tell(entry, 'exchange', session, (poll or session == NO_SESSION) and '0' or ARGV[ARG_TURN])
  local mine = {}
  if queue.marks > 0 then
    local some = call('SRANDMEMBER', cancels, 100)
    local owned = #some > 0 and call('HMGET', active, unpack(some)) or {}
    for i = 1, #some do
      if owned[i] and match(owned[i], ' (.*)$') == session then mine[#mine + 1] = some[i] end
    end
  end
  local more = got.more or queue.standby and ''
  -- A nil would end the array that Redis returns.
  if more then got.again, throttled = got.again or '', throttled or '' end
  return {gone and 'GONE' or 'OK', int(ms), verdicts, got.jobs, queue.paused or '', mine,
    queue.gappy and queued - call('SCARD', gaps) or queued, earliest or '', got.passed, got.since, got.tries, queue.limit or '', got.again, throttled,
    more, queue.standby}
end

