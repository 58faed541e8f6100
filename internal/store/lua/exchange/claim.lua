-- hundred has all numbers of two digits.
local hundred = '00010203040506070809101112131415161718192021222324252627282930313233343536373839404142434445464748495051525354555657585960616263646566676869707172737475767778798081828384858687888990919293949596979899'

-- serial_text is int for large numbers that follow each other, such as fences.
local stems, sub = {}, string.sub
local function serial_text(number)
  local low = number % 100
  local stem = stems[number - low]
  if not stem then
    stem = int((number - low) / 100)
    stems[number - low] = stem
  end
  return stem .. sub(hundred, 2 * low + 1, 2 * low + 2)
end

-- may_claim returns how many of k jobs the session may claim.
local function may_claim(q, k)
  if gone or q.paused or ARGV[4] == '1' then return 0 end
  return q.limit and math.min(k, q.limit - q.running) or k
end

-- kind_limits returns how many claims are left for some kinds, and whether there are any.
local function kind_limits()
  local left = {}
  for kind, count in string.gmatch(ARGV[7], '(%S+) (%d+)') do left[kind] = tonumber(count) end
  return left, next(left) ~= nil
end

-- drop_orphan deletes a waiting id that has no body.
local function drop_orphan(q, id)
  n.orphans = n.orphans + 1
  erase(id)
  if q.entry then note(q.entry, 'orphan', id, 'waiting') end
end

-- spent makes a waiting job dead if it has no attempt left, and says so.
local function spent(q, id, body, record)
  if tonumber(attempts(record)) < tonumber(match(body, '^%d+ %S+ (%d+)') or math.huge) then return false end
  n.dead = n.dead + 1
  finish(id, 'dead', body, q.listening)
  if q.entry then note(q.entry, 'spentout', id, attempts(record)) end
  return true
end

-- aside postpones a suspect for which the node has no place, and says so. A suspect takes one place, and twice as many
-- after each further death: so the job that kills its nodes is soon the only one. Without a place it comes back soon,
-- before others. With more of them each waits a little longer, and so does one that has waited for long: this bounds
-- how many are looked at in vain.
local suspects, suspect_count, room, places = {}, 0, nil, nil
local function aside(q, id, record)
  local stalls = tonumber(match(record, '^%d+ (%d+)') or 0)
  if stalls < 2 then return false end
  if not room then room, places = match(ARGV[5], '^(%d+) (%d+)$') end
  local takes = math.min(2 ^ (stalls - 2), tonumber(places))
  if takes > 0 and takes <= tonumber(room) then room = room - takes return false end
  local waited = ms - (match(record, '\n(%d+) ') or ms)
  local again = ms + math.min(math.max(floor(waited / 128), 25) + 2 * suspect_count, 5000)
  suspects[id] = true
  suspect_count = suspect_count + 1
  q.postponed = q.postponed + 1
  postpone(id, again, 0)
  if q.entry then note(q.entry, 'later', id, int(again)) end
  return true
end

-- candidates returns the next ids in their order, and which part of them stands in fifo.
local function candidates(most_)
  if not q.ranked then
    local list = call('LRANGE', fifo, '0', int(most_ - 1))
    return list, 0, #list
  end
  if call('LLEN', fifo) == 0 then return call('ZRANGE', waiting, '0', int(most_ - 1)), 0, 0 end
  local list, parts = call('ZRANGEBYSCORE', waiting, '-inf', '(' .. behind, 'LIMIT', 0, most_), {}
  local before = #list
  if before < most_ then parts[1] = call('LRANGE', fifo, 0, most_ - before - 1) end
  local stop = before + #(parts[1] or {})
  if stop < most_ then parts[2] = call('ZRANGEBYSCORE', waiting, behind, '+inf', 'LIMIT', 0, most_ - stop) end
  for i = 1, #parts do
    for j = 1, #parts[i] do list[#list + 1] = parts[i][j] end
  end
  return list, before, stop
end

-- claim gives the session up to k jobs. It returns them as jobs (id body ...), their count
-- and fences, their tries, and the kinds that were passed over. With far it looks beyond
-- the first k jobs.
local function claim(q, k, far)
  local claims, claimed, passed, tries_ = {}, 0, {}, {}
  local got = {jobs = claims, count = 0, since = '', tries = tries_, passed = passed}
  local running, entry = q.running, q.entry
  local tried, gappy, sound, any_delayed = q.tried, q.gappy, q.sound, q.delayed or q.postponed > 0
  k = may_claim(q, k)
  if k <= 0 then return got end
  local fence = math.max(q.fence, us - 1)
  got.since = int(fence + 1)
  local left, bounded = kind_limits()
  local ahead, looked = (gappy or far or bounded) and 500 or 0, 0
  local wanted, before, stop = candidates(k + ahead)
  local budget = tonumber(ARGV[6])
  local tokens, out, unranked, closed, stay, given = {}, {}, {}, {}, {}, {}
  suspect_count = 0
  local from, slice, full, upto = 1, 4, false, 0
  while from <= #wanted and not full do
    local to = math.min(from + slice - 1, #wanted)
    local bodies, records = call('HMGET', jobs, unpack(wanted, from, to)), tried and call('HMGET', tries, unpack(wanted, from, to)) or {}
    local gap, other = gappy and gapped(gaps, {unpack(wanted, from, to)}) or {}, not sound and call('HMGET', active, unpack(wanted, from, to)) or {}
    for j = 1, to - from + 1 do
      local at = from + j - 1
      local id, body, record, inline = wanted[at], bodies[j], records[j], at > before and at <= stop
      local kind = bounded and body and match(body, '^%d+ (%S+)')
      if claimed == k or looked > most then full = true break end
      if inline and gap[id] then
        closed[#closed + 1] = id
      elseif other[j] or given[id] then -- a broken promotion left it twice: it runs once
        if not inline then unranked[#unranked + 1] = id end
      elseif kind and (left[kind] or left['*']) == 0 then -- it keeps its place
        if not passed[kind] then passed[kind] = true; passed[#passed + 1] = kind end
        if inline then
          stay[#stay + 1] = at - before - 1
          stay[#stay + 1] = id
        end
        looked = looked + #body
        if looked > most then upto, full = at, true break end
      else
        if not body then
          drop_orphan(q, id)
        elseif not record or not spent(q, id, body, record) and not aside(q, id, record) then
          local size = #body + (record and #record or 0)
          if claimed > 0 and size > budget then full = true break end
          budget, fence, claimed = budget - size, fence + 1, claimed + 1
          if left[kind] then left[kind] = left[kind] - 1 end
          if not sound then given[id] = true end
          local f = serial_text(fence)
          tokens[2 * claimed - 1], tokens[2 * claimed] = id, f .. ' ' .. session
          claims[2 * claimed - 1], claims[2 * claimed] = id, body
          if record then tries_[#tries_ + 1] = claimed; tries_[#tries_ + 1] = record end
          if entry then note(entry, 'claim', id, f, session, attempts(record)) end
        elseif far then
          looked = looked + #body
        end
        if any_delayed and not suspects[id] then out[#out + 1] = id end
        if not inline then unranked[#unranked + 1] = id end
      end
      upto = at
    end
    from, slice = to + 1, math.min(slice * 4, 64) -- what a slice reads in vain is bounded too
  end
  if full and looked <= most or claimed == k then passed = {} end -- the next exchange may find more
  activate(tokens, running)
  withdraw_all(out, delayed) -- a broken promotion may have left them there
  withdraw_all(unranked, waiting)
  shorten(math.min(upto, stop) - before, closed, stay)
  write_moves()
  if gappy and call('LLEN', fifo) == 0 then
    clear_fifo()
    write_moves()
  end
  got.count, got.fence, got.passed = claimed, fence, passed
  q.running = running + claimed
  return got
end

