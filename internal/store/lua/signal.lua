-- signal: stores a signal for a job, and moves the job from delayed to waiting if it waits for that signal
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 gaps SET  5 delayed ZSET  6 active HASH  7 dead ZSET  8 completed ZSET
--       9 cancelled ZSET  10 meta HASH  11 wake LIST  12 log LIST  13 saved HASH
-- ARGV  1 id  2 name  3 value (JSON)
-- REPLY OK ms outcome, which is one of:
--         O  the signal is stored
--         N  the job has completed, was cancelled, or is unknown
--         X  the job has expired
--         E  the job already has another signal with this name
--         T  the job's wait for this name has timed out
--         V  the name belongs to a saved value
--         F  the signals would be too large
--         M  there would be too many names
-- AGAIN A repeat with the same JSON returns O, as long as the job has not ended.
-- WHY   A job can wait for a signal, such as an approval, and is delayed until the deadline of that wait. Another
--       program sends the signal with this script. jobdata/savedvalues.go describes how signals and waits are stored.
--
--       A signal may arrive before the job waits for it. It is stored anyway, and the exchange looks for it when it
--       opens the wait (open_wait in values.lua), so no signal is lost in between.
--
--       The first write adds data, so a full Redis refuses that write, and nothing has moved.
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
if place == delayed and deadline then -- even if a reschedule has changed its due time
  promote_due({id, score})
  write_moves()
  ring(paused, limit, running)
  if entry then note(entry, 'wake', id) end
end
tell(entry, 'signal', '-', '0')
return {'OK', int(ms), 'O'}
