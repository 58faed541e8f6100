-- save: stores one value of an active job, or returns all its saved values and signals
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 active HASH  5 cancels SET  6 saved HASH  7 meta HASH  8 log LIST
-- ARGV  1 id  2 token  3 name (a call that only reads has no arguments from here on)
--       4 number (rises with each save of an attempt)  5 value (JSON)
--       6 keeps_time (optional: the time of the last write stays, so that the timeout does not start again)
-- REPLY OK ms verdict, which is one of:
--         O  done. After a read, the job's entry in saved follows. After a write, 1 follows if the value is new
--         X  somebody has cancelled the job
--         S  stale: the attempt no longer owns the job
--         W  the name belongs to a wait or a signal
--         F  the values would be too large
--         M  there would be too many names
--         A  the job may add jobs to its flow, and so cannot save values
-- AGAIN A repeat gives the same reply. A save with a lower number changes nothing.
-- WHY   A long job saves values as checkpoints, so that its next attempt can resume from them after a crash.
--       jobdata/savedvalues.go describes their format. Only the token of the job's current attempt may write, so a
--       worker that has lost the job changes nothing. Like the report of a result, a save works on a full Redis.
--
--       A read turns each wait whose deadline has passed into the signal null. So a late signal cannot change an
--       outcome that the handler has already seen.
local id, token, name, number, value, keeps_time = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5], ARGV[6]
if call('HGET', active, id) ~= token then return {'OK', int(ms), 'S'} end
if call('SISMEMBER', cancels, id) == 1 then return {'OK', int(ms), 'X'} end
local text = call('HGET', saved, id)
if not text and not name then return {'OK', int(ms), 'O', ''} end
local fence, session = halves(token)
local logged, marked = unpack(call('HMGET', meta, 'log', 'saves'))
local entry = opened(logged)

-- Only the first save of an attempt reads the body.
local new_body
local saver, advanced = match(text or '', '^(%d+) %d+ (.)')
if saver ~= fence then
  local body = call('HGET', jobs, id) or ''
  if name and match(options(body), FLOW_ADDS_TO_A_SET) then return {'OK', int(ms), 'A'} end
  text, new_body = saved_of(body, text)
  advanced = '-'
end

-- after_read returns the job's entry with each overdue wait replaced by the signal null.
local function after_read()
  local ended = string.gsub(text, '\n(%S+) %?(%d+) ', function(wait, deadline)
    if tonumber(deadline) > ms then return end
    if entry then note(entry, 'signal', id, wait, 'null') end
    return '\n' .. wait .. ' ! null'
  end)
  return ended ~= text and stamped(ended) or text
end

-- forgiven is called when an attempt saves its first new value, which shows that the job advances. It resets the
-- job's count of interruptions in a row, and its count of crashes unless the job has had 100 errors. It returns the
-- new value of tries, or false if that is unchanged. jobdata.AttemptHistory.Advanced has the same rule.
local function forgiven(record)
  local reset = string.gsub(record, '(\n%d+ %d+ %S+ interrupted%p)%d+', '%10', 1)
  if tonumber(match(record, '^%d+ %d+ %d+ (%d+)') or 0) < 100 then reset = string.gsub(reset, '^(%d+) %d+', '%1 0') end
  return reset ~= record and reset
end

local new_text, new_record, answer
if name then
  local state, old, others = line_of(text, name)
  local writer, last, was_new = match(state or '=0.0', '^=(%d+)%.(%d+)(%+?)$')
  if not writer then return {'OK', int(ms), 'W'} end
  if writer == fence and tonumber(last) >= tonumber(number) then return {'OK', int(ms), 'O', #was_new} end
  local refusal = not is_kelpies_name(name) and no_room(others, '=', value, not state)
  local is_new = old ~= value
  if refusal then return {'OK', int(ms), refusal} end
  local written = int(ms)
  -- A fence is the time of its claim in microseconds.
  if keeps_time then written = saver == fence and match(text, '^%d+ (%d+)') or string.sub(fence, 1, -4) end
  local other_lines = string.sub(others, string.find(others, '\n', 1, true) or #others + 1)
  new_text = fence .. ' ' .. written .. ' ' .. (is_new and '+' or advanced) .. other_lines
    .. '\n' .. name .. ' =' .. fence .. '.' .. number .. (is_new and '+ ' or ' ') .. value
  new_record, answer = is_new and advanced == '-' and forgiven(call('HGET', tries, id) or ''), is_new and 1 or 0
  if entry then note(entry, 'save', id, fence, session, name, number, string.sub(redis.sha1hex(value), 1, 12), is_new and 'new' or 'same') end
else
  new_text = after_read()
  answer = new_text
  if new_text == text then return {'OK', int(ms), 'O', text} end
end

call('ZREM', waiting, '') -- opener: deletes nothing, but makes a full Redis accept the writes below
call('HSET', saved, id, new_text)
if new_body then call('HSET', jobs, id, new_body) end
if new_record then call('HSET', tries, id, new_record) end
if not marked then call('HSET', meta, 'saves', '1') end
tell(entry, 'save', '-', '0')
return {'OK', int(ms), 'O', answer}
