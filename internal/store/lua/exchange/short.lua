-- Short path: the usual call of a node that keeps up with its queue. It completes a few jobs
-- that are not kept, and claims at most one job for its first attempt, from fifo. It checks
-- only the keys that it needs. In any other case it returns nothing before its first write,
-- and the steps below do the work. So a call without any work checks all keys.
local function short()
  if not holder or gone or #ids > 16 or ARGV[4] == '1' then return end
  local line = call('LRANGE', fifo, '0', '1')
  local id, body = k > 0 and line[1], nil
  if line[2] and k > 1 or not id and #ids == 0 then return end
  local seen = {}
  for j = 1, #ids do
    if ARGV[3 * j + 7] ~= 'C' or seen[ids[j]] or held[j] ~= ARGV[3 * j + 6] then return end
    seen[ids[j]] = true
  end
  local fresh = call('EXISTS', waiting, gaps, cancels, delayed, tries) == 0
  if not fresh and call('EXISTS', waiting, gaps, cancels) > 0 then return end
  local first = not fresh and call('ZRANGE', delayed, '0', '0', 'WITHSCORES')[2]
  local m = call('HMGET', meta, 'paused', 'limit', 'log', 'fence', 'claimed', 'completed', 'ends')
  if m[7] and tonumber(m[7]) > ms then return end
  if m[1] or m[2] or first and tonumber(first) <= ms - 100 then return end
  if id then
    body = call('HGET', jobs, id)
    if not body or call('HEXISTS', active, id) == 1 or first and call('ZSCORE', delayed, id) then return end
    if not fresh and call('HEXISTS', tries, id) == 1 then return end
    if ARGV[7] ~= '' then
      local full = string.find(' ' .. ARGV[7], ' ' .. (match(body, '^%d+ (%S+)') or '') .. ' 0 ', 1, true)
      if full or string.find(ARGV[7], '*', 1, true) then return end
    end
  else
    call('HLEN', jobs)
  end
  local records = #ids > 0 and not fresh and call('HMGET', tries, unpack(ids))
  if #ids > 0 then call('HLEN', minutes) end
  local left = (line[2] and call('LLEN', fifo) or #line) - (id and 1 or 0)
  local signal = left > 0 and call('LLEN', wake) == 0
  local entry, fence = opened(m[3]), id and int(math.max((m[4] or 0) + 1, us)) or ''

  call('ZREM', waiting, '') -- opener
  if #ids > 0 then
    call('HDEL', jobs, unpack(ids))
    if records then call('HDEL', tries, unpack(ids)) end
    call('HDEL', active, unpack(ids))
    call('HSET', meta, 'completed', int((m[6] or 0) + #ids))
    call('HINCRBY', minutes, fmt('%d completed', floor(ms / 60000)), int(#ids))
  end
  if holder_after then call('HSET', holders, session, holder_after) end
  if id then
    call('HSET', active, id, fence .. ' ' .. session)
    call('LTRIM', fifo, '1', '-1')
    call('HSET', meta, 'fence', fence, 'claimed', int((m[5] or 0) + 1))
  end
  if signal then call('LPUSH', wake, '1') end
  for j = 1, entry and #ids or 0 do
    local f, whose = halves(held[j])
    note(entry, 'settle', ids[j], 'completed', f, whose, 'C', attempts(records and records[j]), '-', '-', '-')
  end
  if entry and id then note(entry, 'claim', id, fence, session, '0') end
  tell(entry, 'exchange', session, poll and '0' or ARGV[2])
  return {'OK', int(ms), string.rep('O', #ids), id and {id, body} or '', '', '', left, first or '', '', fence}
end
local answered = short()
if answered then return answered end

