-- complete ends a job as the node says, so it mostly reads no body. It returns until when the
-- job is kept. A job that was removed meanwhile does not come back.
local function complete(q, id, announced, keep_ms, header_only)
  local header
  if keep_ms > 0 and header_only then
    local body = call('HGET', jobs, id)
    header = body and match(body, '^[^\n]*') .. '\n'
    if not body then keep_ms = 0 end
  elseif keep_ms > 0 and not q.sound and call('HEXISTS', jobs, id) == 0 then
    keep_ms = 0
  end
  return finish_with(id, 'completed', announced, keep_ms, header)
end

-- move ends an attempt as its verb says; X is for a job with a mark. It returns the new state,
-- and when the job is due or until when it is kept.
local function move(q, id, verb, announced, delay_ms, class_)
  if verb == 'C' or verb == 'c' then
    n.completed = n.completed + 1
    return 'completed', complete(q, id, announced, tonumber(delay_ms), class_ == 'h')
  end
  verb = string.upper(verb)
  if verb == 'X' or verb == 'E' then
    local counter = verb == 'X' and 'cancelled' or 'expired'
    n[counter] = n[counter] + 1
    return 'cancelled', finish(id, 'cancelled', call('HGET', jobs, id) or '', announced)
  end
  if verb == 'R' or verb == 'D' then n.failed = n.failed + 1 end
  if verb == 'T' or verb == 'K' then n.stalled = (n.stalled or 0) + 1 end
  if verb == 'D' or verb == 'K' then
    n.dead = n.dead + 1
    return 'dead', finish_with(id, 'dead', announced)
  end
  if verb == 'L' or verb == 'T' and delay_ms == '0' then
    q.ranked = true
    admit_first(id, class_)
    return 'waiting'
  end
  if verb == 'R' then n.retried = n.retried + 1 end
  q.postponed = q.postponed + 1
  postpone(id, ms + delay_ms, class_)
  return 'delayed', ms + delay_ms
end

local function note_settled(entry, id, token, shown, verb, after, place, time)
  local f, whose = halves(token)
  if after == '' then after = call('HGET', tries, id) end
  note(entry, 'settle', id, place, f, whose, verb, attempts(after), place == 'delayed' and int(time) or '-',
    place ~= 'delayed' and time and int(time) or '-', token ~= shown and halves(shown) or '-')
end

local function note_stale(entry, id, shown, verb)
  local f, whose = halves(shown)
  note(entry, 'stale', id, f, whose, verb)
end

-- write begins the writes of an exchange. newtries has new values of tries (id value ...).
local function write(newtries)
  call('ZREM', waiting, '') -- opener: what follows may be written when Redis is full
  many('HSET', tries, newtries)
  write_moves()
end

-- release deletes the keys of ended jobs, unless another job or a time holds them.
local function release(fields, owners, entry)
  local values, free = call('HMGET', unique, unpack(fields)), {}
  for i = 1, #fields do
    if values[i] == owners[i] or values[i] == owners[i] .. ' w' then
      free[#free + 1] = fields[i]
      if entry then note(entry, 'release', owners[i], fields[i]) end
    end
  end
  many('HDEL', unique, free)
end

-- settle ends the attempts that the session reports, and returns a letter for each, and their ids.
local function settle(q)
  local marks, entry, verdicts, seen, settled = q.marks, q.entry, {}, {}, 0
  local stopped, plain, marked, newtries = {}, {}, {}, {}
  local listening, last_attempts = q.listening, q.last_attempts
  local last_act, verb, delay_ms, class_, value = 'C', 'C', '0', '', ''
  local fields, owners = unique and {}, unique and {}
  for j = 1, #ids do
    local id, shown, act = ids[j], ARGV[3 * j + 6], ARGV[3 * j + 7]
    local extra, hold_ms
    if groups and act ~= last_act and string.byte(act, 1) == 33 then hold_ms, act = match(act, '^!(%d+) (.*)$') end
    if results and act ~= last_act and string.byte(act, 1) == 43 then -- '+'
      local size, from = match(act, '^.(%d+) ()')
      extra, act = string.sub(act, from, from + size - 1), string.sub(act, from + size)
    end
    local hash = unique and act ~= last_act and string.byte(act, 1) == 35 and string.sub(act, 2, 23) -- after '#'
    if hash then act = string.sub(act, 24) end
    if act ~= last_act then -- most are the same as the one before
      last_act = act
      verb, delay_ms, class_, value = match(#act > 1 and act or act .. ' 0  ', '^(%a) (%d+) (%S*) (.*)$')
    end
    if held[j] ~= shown or seen[id] then
      verdicts[j] = 'S'
      if not seen[id] and verb == string.upper(verb) then n.stale = n.stale + 1 end
      if entry then note_stale(entry, id, shown, seen[id] and string.lower(verb) or verb) end
    else
      settled = settled + 1
      seen[id], verdicts[j], stopped[settled] = true, 'O', id
      if hold_ms then q.holds[id] = hold_ms end
      local record = value ~= '' and string.gsub(value, '\n@', '\n' .. int(ms), 1)
      if record then
        newtries[#newtries + 1] = id
        newtries[#newtries + 1] = record
      end
      local announced = listening or extra and match(extra, '^%a*e')
      local applied, place, time = verb, nil, nil
      if marks > 0 and call('SISMEMBER', cancels, id) == 1 then
        applied = verb == string.upper(verb) and 'X' or 'x'
        verdicts[j] = 'X'
        marked[#marked + 1] = id
        place, time = move(q, id, applied, announced)
      elseif act == 'C' and not announced then -- most results
        plain[#plain + 1] = id
        place = 'completed'
      else
        local body = hash and match(verb, '[RSLUTrslut]') and call('HGET', jobs, id) -- of a unique job that is to run again
        if body and superseded(body) then
          applied = verb == string.upper(verb) and 'X' or 'x'
          verdicts[j] = 'X'
          n.cancelled = n.cancelled + 1
          place, time = 'cancelled', finish_superseded(id, body, record or call('HGET', tries, id), announced)
        else
          place, time = move(q, id, verb, announced, delay_ms, class_)
        end
      end
      -- An expired job has not run, and a header without output only reserves the id.
      if last_attempts and (place == 'dead' or time and place ~= 'delayed' and verb ~= 'E' and verb ~= 'e' and (class_ ~= 'h' or extra)) then
        local length = #last_attempts
        last_attempts[length + 1] = id
        last_attempts[length + 2] = shown
      end
      if hash and place ~= 'delayed' and place ~= 'waiting' then fields[#fields + 1], owners[#owners + 1] = hash, id end
      if extra then q.settled[#q.settled + 1] = {id = id, token = shown, state = place, time = time, extra = extra} end
      if entry then note_settled(entry, id, held[j], shown, applied, value, place, time) end
    end
  end
  n.completed = n.completed + #plain
  q.running = q.running - settled
  q.tried = q.tried or #newtries > 0
  finish_plain(plain, q.tried)
  deactivate(stopped, marked)
  write(newtries)
  if unique and #fields > 0 then release(fields, owners, entry) end
  if holder_after then call('HSET', holders, session, holder_after) end
  return settled == #ids and n.cancelled == 0 and string.rep('O', settled) or table.concat(verdicts), stopped
end

