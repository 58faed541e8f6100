-- The arguments of the commands that write the results: see write.
local off, gonebody, gonetries, newtries, ranks, dues, died = {}, {}, {}, {}, {}, {}, {}
local done, ceased, unmark, trimmed = {}, {}, {}, {}

local function delay(_, id, ms_, class_)
  dues[#dues + 1] = ms + ms_ + class_ / 16; dues[#dues + 1] = id
  return 'delayed', ms + ms_
end

local function forget(id) gonebody[#gonebody + 1] = id end

-- moves has a function for each verb. It returns the new place, and the time that goes with it.
local moves = {
  C = function(q, id, keep, class_)
    n.completed = n.completed + 1
    if keep == '0' then forget(id) return 'completed' end
    local short = class_ == 'h'
    local body = short and call('HGET', jobs, id) or not short and (q.sound or call('HEXISTS', jobs, id) == 1)
    if not body then forget(id) return 'completed' end -- removed meanwhile: a late end brings nothing back
    done[#done + 1] = ms + keep; done[#done + 1] = id
    if short then
      trimmed[#trimmed + 1] = id
      trimmed[#trimmed + 1] = match(body, '^[^\n]*') .. '\n'
      gonetries[#gonetries + 1] = id
    end
    return 'completed', ms + keep
  end,
  R = function(...) n.failed = n.failed + 1; n.retried = n.retried + 1; return delay(...) end,
  D = function(_, id) n.failed = n.failed + 1; n.dead = n.dead + 1; died[#died + 1] = ms; died[#died + 1] = id; return 'dead' end,
  S = delay,
  U = delay,
  L = function(q, id, _, class_) q.head = q.head + 1; ranks[#ranks + 1] = rank(class_, -q.head); ranks[#ranks + 1] = id; return 'waiting' end,
}
moves.c, moves.r, moves.d, moves.s, moves.u, moves.l = moves.C, moves.R, moves.D, moves.S, moves.U, moves.L

-- cancel ends a job that was marked to be cancelled, or has expired.
local function cancel(id, counter)
  n[counter] = n[counter] + 1
  unmark[#unmark + 1] = id
  local keep, header = kept(call('HGET', jobs, id) or '')
  if keep == 0 then forget(id) return 'cancelled' end
  ceased[#ceased + 1] = ms + keep; ceased[#ceased + 1] = id
  if header then trimmed[#trimmed + 1] = id; trimmed[#trimmed + 1] = header end
  return 'cancelled', ms + keep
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

-- write puts each job into its new place first, and takes it out of the old one last.
local function write(tried)
  call('ZREM', waiting, '') -- opener: what follows may be written when Redis is full
  many('ZADD', delayed, dues) many('ZADD', dead, died) many('ZADD', waiting, ranks)
  many('ZADD', completed, done) many('ZADD', cancelled, ceased) many('HSET', jobs, trimmed)
  many('HSET', tries, newtries) many('SREM', cancels, unmark)
  many('HDEL', jobs, gonebody)
  if tried then many('HDEL', tries, gonebody) many('HDEL', tries, gonetries) end
  many('HDEL', active, off)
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

-- settle ends the attempts that the session reports, and returns a letter for each.
local function settle(q)
  local marks, entry, verdicts, seen, settled = q.marks, q.entry, {}, {}, 0
  local fields, owners = unique and {}, unique and {}
  for j = 1, #ids do
    local id, shown, act = ids[j], ARGV[3 * j + 6], ARGV[3 * j + 7]
    local extra
    if results and string.byte(act, 1) == 43 then -- '+'
      local size, from = match(act, '^.(%d+) ()')
      extra, act = string.sub(act, from, from + size - 1), string.sub(act, from + size)
    end
    local hash = unique and string.byte(act, 1) == 35 and string.sub(act, 2, 23) -- after '#'
    if hash then act = string.sub(act, 24) end
    local verb, delay_ms, class_, value = act, '0', '', ''
    if #act > 1 then verb, delay_ms, class_, value = match(act, '^(%a) (%d+) (%S*) (.*)$') end
    if held[j] ~= shown or seen[id] then
      verdicts[j] = 'S'
      if not seen[id] and verb == string.upper(verb) then n.stale = n.stale + 1 end
      if entry then note_stale(entry, id, shown, seen[id] and string.lower(verb) or verb) end
    else
      settled = settled + 1
      seen[id], verdicts[j], off[settled] = true, 'O', id
      if value ~= '' then newtries[#newtries + 1] = id; newtries[#newtries + 1] = (string.gsub(value, '\n@', '\n' .. int(ms), 1)) end
      local place, time
      if marks > 0 and call('SISMEMBER', cancels, id) == 1 then
        verb = verb == string.upper(verb) and 'X' or 'x'
        verdicts[j], place, time = 'X', cancel(id, 'cancelled')
      elseif act == 'C' then -- most results; the same as moves.C
        n.completed, gonebody[#gonebody + 1], place = n.completed + 1, id, 'completed'
      elseif verb == 'E' or verb == 'e' then
        place, time = cancel(id, 'expired')
      elseif verb == 'T' or verb == 't' then
        n.stalled, place, time = (n.stalled or 0) + 1, (delay_ms == '0' and moves.L or delay)(q, id, delay_ms, class_)
      elseif verb == 'K' or verb == 'k' then
        place = moves.D(q, id)
        n.stalled, n.failed = (n.stalled or 0) + 1, n.failed - 1
      else
        place, time = moves[verb](q, id, delay_ms, class_)
      end
      if hash and place ~= 'delayed' and place ~= 'waiting' then fields[#fields + 1], owners[#owners + 1] = hash, id end
      if extra or results and q.heard then q.settled[#q.settled + 1] = {id = id, token = shown, place = place, time = time, extra = extra} end
      if entry then note_settled(entry, id, held[j], shown, verb, value, place, time) end
    end
  end
  q.running, q.postponed, q.tried = q.running - #off, #dues, q.tried or #newtries > 0
  write(q.tried)
  if unique and #fields > 0 then release(fields, owners, entry) end
  if holder_after then call('HSET', holders, session, holder_after) end
  return settled == #ids and marks == 0 and string.rep('O', settled) or table.concat(verdicts)
end

