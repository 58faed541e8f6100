local n = {completed = 0, failed = 0, retried = 0, dead = 0, cancelled = 0, stale = 0, promoted = 0, orphans = 0, expired = 0} -- of this call

-- open checks all keys and returns what the steps need to know of the queue. The steps keep
-- its fields head, running, tried and postponed up to date.
local function open()
  local m = call('HMGET', meta, 'head', 'fence', 'paused', 'limit',
    'completed', 'failed', 'retried', 'dead', 'cancelled', 'stale', 'promoted', 'orphans', 'claimed', 'log', 'ends')
  local running, marks, later = call('HLEN', active), call('SCARD', cancels), call('ZCARD', delayed)
  local tried, gap_count = call('HLEN', tries) > 0, call('SCARD', gaps)
  local sound = call('HLEN', jobs) == running + later + call('ZCARD', waiting) + call('LLEN', fifo) - gap_count
    + call('ZCARD', dead) + call('ZCARD', completed) + call('ZCARD', cancelled)
  call('HLEN', minutes)
  if unique then call('HLEN', unique) end
  if results then call('HLEN', results) call('HLEN', progress) call('HLEN', lines) end
  local woken, poked = call('LLEN', wake) > 0, call('LLEN', poke) > 0
  local first = later > 0 and call('ZRANGE', delayed, '0', '0', 'WITHSCORES')[2]
  local late = first and tonumber(first) <= ms - 100
    and call('ZRANGEBYSCORE', delayed, '-inf', ms - 100, 'WITHSCORES', 'LIMIT', 0, 100) or {}
  local entry = opened(log, m[14])
  if entry and not holder and session ~= '-' then note(entry, 'join', session) end
  return {
    meta = m, head = tonumber(m[1] or 0), fence = tonumber(m[2] or 0), paused = m[3], limit = m[4],
    running = running, marks = marks, -- active jobs, and those of them to be cancelled
    delayed = later > 0, first = first, late = late, poked = poked, -- the first due time, and jobs that are overdue
    postponed = 0, -- more than 0 if this call delays jobs
    tried = tried, gappy = gap_count > 0, woken = woken, -- whether tries, gaps and wake have entries
    sound = sound, -- no job lacks its body, and none is in two places
    entry = entry,
    heard = m[15] and tonumber(m[15]) > ms, -- somebody listens for the ends of all jobs
    settled = results and {}, -- the attempts that settle has ended, for output
  }
end
local q = open()
if q.heard and #ids > 0 and not ends then return {'MORE', int(ms)} end

