
-- A call that the short path has not answered begins the general steps of the exchange here. Redis does not roll a
-- script back, so open first reads every key that the steps may write. A key of the wrong type then fails the call
-- before anything has changed. What open reads goes into the table queue, so that later steps can skip the commands
-- for empty keys.

-- Own function: WithPrelude puts the rest of the script into a function, which saves a quarter of an empty call. To
-- create a function, Lua searches a list for each local variable that the function uses. The keys and call stand
-- last in that list, and need no search once they belong to an outer function.

-- what this call has done
local counts = {completed = 0, failed = 0, retried = 0, dead = 0, cancelled = 0, stale = 0, promoted = 0, orphans = 0, expired = 0}
-- the frequent counts, whose totals open reads from meta
local counters = {'completed', 'failed', 'retried', 'dead', 'cancelled', 'stale', 'promoted', 'orphans'}

-- open checks all keys, and returns what the steps need to know of the queue. The steps keep the fields running,
-- ranked, tried and postponed of that table up to date.
local function open()
  local fields = call('HMGET', meta, 'fence', 'paused', 'limit', 'log', 'ends', 'claimed', 'grouped', 'saves', 'outputs', unpack(counters))
  local fence, paused, limit, logged, listened_until, claimed, grouped, saves, outputs = unpack(fields)
  local running, marks, later = call('HLEN', active), call('SCARD', cancels), call('ZCARD', delayed)
  local tried, gap_count = call('HLEN', tries) > 0, call('SCARD', gaps)
  local ranked = call('ZCARD', waiting)
  local sound = call('HLEN', jobs) == running + later + ranked + call('LLEN', fifo) - gap_count
    + call('ZCARD', dead) + call('ZCARD', completed) + call('ZCARD', cancelled)
  call('HLEN', minutes)
  if unique then call('HLEN', unique) end
  if lines then call('HLEN', lines) end
  if results then call('HLEN', results) call('HLEN', progress) end
  if saved and saves then call('HLEN', saved) end
  if groups then call('HLEN', groups) call('HLEN', slots) call('ZCARD', turns) end
  local group_fields = grouped and groups
    and call('HMGET', meta, 'group_active', 'group_rate', 'rate', 'full', 'freed', 'turn', 'lane', 'check', 'alarm', 'lanes', 'unsorted', 'passed')
  local has_unsorted = group_fields and group_fields[11] and call('SCARD', unsorted) > 0
  if adds then call('HLEN', adds) end
  local woken, poked = call('LLEN', wake) > 0, call('LLEN', poke) > 0
  local first = later > 0 and call('ZRANGE', delayed, '0', '0', 'WITHSCORES')[2]
  local late = first and tonumber(first) <= ms - 100
    and call('ZRANGEBYSCORE', delayed, '-inf', ms - 100, 'WITHSCORES', 'LIMIT', 0, 100) or {}
  local entry = opened(logged)
  if entry and not holder and session ~= NO_SESSION then note(entry, 'join', session) end
  local queue = {
    fence = tonumber(fence or 0), paused = paused, limit = limit, claimed = claimed or 0,
    fields = fields, -- of meta; the last ones are the counters
    running = running, marks = marks, -- how many jobs are active, and how many of them are in cancels
    -- first is the earliest score in delayed, and late lists the jobs that are overdue by 100 ms.
    delayed = later > 0, first = first, late = late, poked = poked,
    ranked = ranked > 0, -- the sorted set waiting may have entries
    postponed = 0, -- more than 0 if this call delays jobs
    tried = tried, gappy = gap_count > 0, woken = woken, -- whether tries, gaps and wake have entries
    sound = sound, -- the sizes add up, so no job lacks its body or is in two places
    entry = entry,
    listening = has_listener(listened_until), -- somebody listens for the ends of all jobs
    settled = results and {}, -- the attempts with output that settle has ended: {id, token, state, time, output, verb}
    reported = results and {}, -- the ids whose progress store_output deletes
    last_attempts = lines and {}, -- of the kept jobs that settle has ended (id token ...)
    grouped = grouped, timed = groups and call('ZCARD', timers) > 0,
    -- By id: for how many ms a settled attempt holds its group, or its negated fence if the attempt has not
    -- started.
    holds = groups and {},
  }
  if saves then queue.saves = true end -- jobs of this queue have saved or waited
  if outputs and output and call('HLEN', output) > 0 then queue.has_texts = true end
  if group_fields then queue.group_fields, queue.has_unsorted = group_fields, has_unsorted end
  return queue
end
local queue = open()
if queue.grouped and not groups then return {'MORE', int(ms)} end

