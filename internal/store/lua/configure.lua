-- configure: changes the settings of a queue, or the limit, rate, weight and pause of one group
-- KEYS  1 waiting ZSET  2 fifo LIST  3 active HASH  4 senders HASH  5 meta HASH  6 wake LIST  7 log LIST  8 groups HASH
--       9 timers ZSET
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 group ('' for the queue)  5 limit  6 rate ('<jobs>/<ms>/<burst>')
--       7 weight  8 paused (1 or 0). These are for a group: '' leaves a value as it is, 0 is no limit, and '-' removes it.
--       For the queue, then 4 per item: verb, setting (see queuesettings.go), value, old
--       The verb S sets the effective value. R resets it to the declared value. D replaces the declaration old by value.
-- REPLY OK ms outcome (O: done; C: a stored declaration differs from old, so nothing has changed) | STALE ms | OLD ms
-- AGAIN A repeat with the same turn returns the outcome of the first call, and does not undo later changes.
-- WHY   A setting of a queue has two sources: an app declares a value in its code or file, and an operator can override
--       it. So meta keeps the declaration in 'declared_<setting>', and the effective value in '<setting>'. For example,
--       an app declares the limit 10, and an operator sets 2. If a deployment then declares 20, the limit stays 2, and
--       a reset makes it 20. An override has no mark of its own: it is any effective value that differs from the
--       declared value. So older releases make overrides without knowing of them.
--
--       A claim reads these values in its own atomic step, so every claim after this call obeys them. A changed group
--       gets the score 0 in timers, which makes the next exchange decide again whether the group may start a job.
--       Defaults for groups do not make a queue grouped; the first job with a group does.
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

-- value_of returns the value at the start of a declaration, or '0' if there is no declaration.
local function value_of(declaration) return match(declaration, '^%S+') or '0' end

-- fields is (field value ...) for meta, where the value '' deletes the field. effective maps a setting to its new
-- value.
local fields, effective = {}, {}
for i = 9, #ARGV, 4 do
  local verb, setting, value = ARGV[i], ARGV[i + 1], ARGV[i + 2]
  local was, declared = unpack(call('HMGET', meta, setting, 'declared_' .. setting))
  was, declared = was or '0', declared or ''
  local new = was
  if verb == VERB_SET then
    new = value
  elseif verb == VERB_DECLARE then
    if declared ~= ARGV[i + 3] then return {'OK', int(ms), 'C'} end
    -- The effective value follows the declaration unless it is overridden. An older release deletes the settings of
    -- a removed queue but leaves their declarations, and that difference is no override.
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

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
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
    call('HDEL', meta, 'check') -- makes the next exchange begin to check all groups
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
-- Claims under the old rate must not give their tokens back: see return_tokens in exchange/groups/slots.lua.
if running > 0 and (effective.rate or effective.group_rate) then
  call('HSET', meta, 'rate_fence', call('HGET', meta, 'fence') or '0')
end
call('PERSIST', meta) -- meta has an expiry if the queue was removed
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' O')
ring(paused, limit, running)
tell(entry, 'configure', ARGV[1], ARGV[2])
return {'OK', int(ms), 'O'}
