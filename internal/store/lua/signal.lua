-- signal: stores a signal for a job; delayed -> waiting if the job waits for it
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 gaps SET  5 delayed ZSET  6 active HASH  7 dead ZSET  8 completed ZSET
--       9 cancelled ZSET  10 meta HASH  11 wake LIST  12 log LIST  13 saved HASH
-- ARGV  1 id  2 name  3 value (JSON)
-- REPLY OK ms outcome: O stored, N the job has ended or is unknown, X it has expired,
--       E the name has another signal, T its wait has timed out, V it is that of a value, F the signals are too large, M too many names
-- AGAIN O for the same JSON, as long as the job has not ended
-- WHY   The exchange looks for the signal when it opens a wait, so none is lost in between. The first write adds data: if
--       Redis is full it refuses this one, and nothing has moved.
local id, name, value = ARGV[1], ARGV[2], ARGV[3]
local paused, limit, logged, marked = unpack(call('HMGET', meta, 'paused', 'limit', 'log', 'saves'))
local running = call('HLEN', active)
check_keys('ZCARD', waiting, delayed, completed, cancelled)
check_keys('LLEN', fifo, wake)
check_keys('SCARD', gaps)
local entry = opened(logged)
local place, score = whereabouts(id)
local body = (place or call('ZSCORE', dead, id)) and call('HGET', jobs, id)
if not body then return {'OK', int(ms), 'N'} end
if place ~= active and overdue(body) then return {'OK', int(ms), 'X'} end

local text, new_body = saved_of(body, call('HGET', saved, id))
local state, old, others = line_of(text, name)
local deadline = tonumber(match(state or '', '^%?(%d+)') or '')
if old == 'null' and state == '!' or deadline and deadline <= ms then return {'OK', int(ms), 'T'} end
if state == '!' then return {'OK', int(ms), old == value and 'O' or 'E'} end
if state and not deadline then return {'OK', int(ms), 'V'} end
local refusal = no_room(others, '!', value, not state)
if refusal then return {'OK', int(ms), refusal} end

call('HSET', saved, id, stamped(others) .. '\n' .. name .. ' ! ' .. value)
if new_body then call('HSET', jobs, id, new_body) end
if not marked then call('HSET', meta, 'saves', '1') end
if entry then note(entry, 'signal', id, name, 'came') end
if place == delayed and deadline then -- also if its due time was changed
  promote_due({id, score})
  write_moves()
  ring(paused, limit, running)
  if entry then note(entry, 'wake', id) end
end
tell(entry, 'signal', '-', '0')
return {'OK', int(ms), 'O'}
