-- configure: sets the rate of a queue and the defaults of its groups, or the values of one group
-- KEYS  1 waiting ZSET  2 fifo LIST  3 active HASH  4 senders HASH  5 meta HASH  6 wake LIST  7 log LIST  8 groups HASH
--       9 timers ZSET
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 group ('' for the queue)  5 limit  6 rate ('<jobs>/<ms>/<burst>')
--       7 third (weight of a group, or rate of the queue)  8 paused (1 or 0; only for a group)
--       '' leaves a value as it is, 0 is no limit, and '-' removes the value of a group
-- REPLY OK ms outcome (O) | STALE ms | OLD ms
-- AGAIN the outcome of the first time, and what was set since stays
-- WHY   A claim reads these values in its own step, so one that comes after this step obeys them. The timer 0 has the next
--       exchange judge the group. Defaults do not make a queue grouped: the first job with a group does.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local name, new_limit, new_rate, third, new_pause = ARGV[4], ARGV[5], ARGV[6], ARGV[7], ARGV[8]
local paused, limit, logged, queue_rate, group_active, group_rate =
  unpack(call('HMGET', meta, 'paused', 'limit', 'log', 'rate', 'group_active', 'group_rate'))
local running = call('HLEN', active)
local record, settings = unpack(call('HMGET', groups, name, 'set ' .. name))
check_keys('ZCARD', waiting, timers)
check_keys('LLEN', fifo, wake)
local entry = opened(logged)

local function changed(old, new) return new ~= '' and new or old end

call('ZREM', waiting, '') -- opener
if name == '' then
  local values = {changed(queue_rate or '0', third), changed(group_active or '0', new_limit), changed(group_rate or '0', new_rate)}
  for i, field in ipairs({'rate', 'group_active', 'group_rate'}) do
    if values[i] == '0' then call('HDEL', meta, field) else call('HSET', meta, field, values[i]) end
  end
  if values[1] ~= '0' then call('HSET', meta, 'grouped', '1') end
  if queue_rate and values[1] ~= queue_rate then call('HSET', meta, 'freed', int(ms)) end
  call('HDEL', meta, 'check') -- the next exchange begins to judge all groups
  if entry then note(entry, 'rates', table.concat(values, ',')) end
else
  local old_limit, old_rate, old_weight, paused_at = match(settings or '- - - -', '^(%S+) (%S+) (%S+) (%S+)')
  if new_pause == '1' and paused_at == '-' then paused_at = int(ms) end
  if new_pause == '0' then paused_at = '-' end
  local values = {changed(old_limit, new_limit), changed(old_rate, new_rate), changed(old_weight, third), paused_at}
  settings = table.concat(values, ' ')
  if settings == '- - - -' then call('HDEL', groups, 'set ' .. name) else call('HSET', groups, 'set ' .. name, settings) end
  local before_hold, behind_hold = match(record or '', '^(%d+ %d+ %d+ %d+) %d+ (.*)$')
  if new_pause == '0' and before_hold then call('HSET', groups, name, before_hold .. ' 0 ' .. behind_hold) end
  call('ZADD', timers, '0', name)
  call('HSET', meta, 'grouped', '1')
  if entry then note(entry, 'settings', name, table.concat(values, ','), new_pause == '0' and 'R' or '-') end
end
call('PERSIST', meta) -- it expires where the queue was removed
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' O')
ring(paused, limit, running)
tell(entry, 'configure', ARGV[1], ARGV[2])
return {'OK', int(ms), 'O'}
