-- configure: changes the settings of a queue, or the values of one group
-- KEYS  1 waiting ZSET  2 fifo LIST  3 active HASH  4 senders HASH  5 meta HASH  6 wake LIST  7 log LIST  8 groups HASH
--       9 timers ZSET
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 group ('' for the queue)  5 limit  6 rate ('<jobs>/<ms>/<burst>')
--       7 weight  8 paused (1 or 0). These are for a group: '' leaves a value as it is, 0 is no limit, and '-' removes it.
--       For the queue, then 4 per item: verb, setting (see queuesettings.go), value, old
--       S sets the effective value. R resets it to the declared one. D replaces the declaration old by value
-- REPLY OK ms outcome: O done, C a declaration is not the old one, so nothing has changed | STALE ms | OLD ms
-- AGAIN the outcome of the first time, and what was set since stays
-- WHY   A claim reads these values in its own step, so one that comes after this step obeys them. The timer 0 has the next
--       exchange judge the group. Defaults do not make a queue grouped: the first job with a group does. An override is
--       an effective value that differs from the declared one, so older releases make one without knowing it.
local VERB_SET, VERB_DECLARE = 'S', 'D'
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local name, new_limit, new_rate, new_weight, new_pause = ARGV[4], ARGV[5], ARGV[6], ARGV[7], ARGV[8]
local paused, limit, mode, retired, queue_rate, group_active, group_rate =
  unpack(call('HMGET', meta, 'paused', 'limit', 'log', 'retired', 'rate', 'group_active', 'group_rate'))
local running = call('HLEN', active)
local record, settings = unpack(call('HMGET', groups, name, 'set ' .. name))
check_keys('ZCARD', waiting, timers)
check_keys('LLEN', fifo, wake)
local entry = opened(mode)

local function changed(old, new) return new ~= '' and new or old end

-- value_of returns the value of a declaration, which may be missing.
local function value_of(declaration) return match(declaration, '^%S+') or '0' end

local fields, effective = {}, {} -- (field, value ...) for meta, where '' deletes; the new effective values
for i = 9, #ARGV, 4 do
  local verb, setting, value = ARGV[i], ARGV[i + 1], ARGV[i + 2]
  local was, declared = unpack(call('HMGET', meta, setting, 'declared_' .. setting))
  was, declared = was or '0', declared or ''
  local new = was
  if verb == VERB_SET then
    new = value
  elseif verb == VERB_DECLARE then
    if declared ~= ARGV[i + 3] then return {'OK', int(ms), 'C'} end
    -- An older release removes a queue without its declarations. That makes no override.
    if was == value_of(declared) or retired and was == '0' then new = value_of(value) end
    declared = changed('0', value)
  elseif declared ~= '' then
    new = value_of(declared)
  end
  append(fields, 'declared_' .. setting, declared == '0' and new == '0' and '' or declared)
  if verb == VERB_SET or new ~= was then
    effective[setting] = new
    append(fields, setting, new == '0' and '' or new)
  end
end

call('ZREM', waiting, '') -- opener
if name == '' then
  for i = 1, #fields, 2 do
    if fields[i + 1] == '' then call('HDEL', meta, fields[i]) else call('HSET', meta, fields[i], fields[i + 1]) end
  end
  if effective.limit then limit = effective.limit ~= '0' and effective.limit end
  if (effective.capacity or effective.retention) and mode ~= MODE_LOG then
    local keeps = call('HGET', meta, 'retention') or call('HGET', meta, 'dev_retention')
    local mark = keeps and MODE_RETENTION or call('HGET', meta, 'capacity') and MODE_CAPACITY
    if mark then call('HSET', meta, 'log', mark) else call('HDEL', meta, 'log') end
  end
  if entry and effective.limit then note(entry, 'limit', effective.limit) end
  if entry and effective.capacity then note(entry, 'capacity', effective.capacity) end
  if effective.rate or effective.group_active or effective.group_rate then
    local values = {effective.rate or queue_rate or '0', effective.group_active or group_active or '0', effective.group_rate or group_rate or '0'}
    if values[1] ~= '0' then call('HSET', meta, 'grouped', '1') end
    if queue_rate and values[1] ~= queue_rate then call('HSET', meta, 'freed', int(ms)) end
    call('HDEL', meta, 'check') -- the next exchange begins to judge all groups
    if entry then note(entry, 'rates', table.concat(values, ',')) end
  end
else
  local old_limit, old_rate, old_weight, paused_at = match(settings or '- - - -', '^(%S+) (%S+) (%S+) (%S+)')
  if new_pause == '1' and paused_at == '-' then paused_at = int(ms) end
  if new_pause == '0' then paused_at = '-' end
  local values = {changed(old_limit, new_limit), changed(old_rate, new_rate), changed(old_weight, new_weight), paused_at}
  settings = table.concat(values, ' ')
  effective.group_rate = values[2] ~= old_rate
  if settings == '- - - -' then call('HDEL', groups, 'set ' .. name) else call('HSET', groups, 'set ' .. name, settings) end
  local before_hold, behind_hold = match(record or '', '^(%d+ %d+ %d+ %d+) %d+ (.*)$')
  if new_pause == '0' and before_hold then call('HSET', groups, name, before_hold .. ' 0 ' .. behind_hold) end
  call('ZADD', timers, '0', name)
  call('HSET', meta, 'grouped', '1')
  if entry then note(entry, 'settings', name, table.concat(values, ','), new_pause == '0' and 'R' or '-') end
end
if running > 0 and (effective.rate or effective.group_rate) then -- see return_tokens
  call('HSET', meta, 'rate_fence', call('HGET', meta, 'fence') or '0')
end
call('PERSIST', meta) -- it expires where the queue was removed
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' O')
ring(paused, limit, running)
tell(entry, 'configure', ARGV[1], ARGV[2])
return {'OK', int(ms), 'O'}
