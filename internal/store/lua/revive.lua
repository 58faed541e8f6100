-- revive: retries dead jobs. They get all their attempts back, and become waiting or delayed
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 active HASH  7 dead ZSET  8 senders HASH
--       9 meta HASH  10 minutes HASH  11 wake LIST  12 log LIST  13 delayed ZSET  14 completed ZSET  15 cancelled ZSET
--       16 unique HASH  17 lines HASH  18 poke LIST  19 timers ZSET  20 saved HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)
--       4 priority ('' keeps it), then v to delete the saved values, then k to apply kept_after_repair
--       5 step_us (the time between the due times of two jobs; with 0, all jobs wait at once)
--       6 start_ms (when the spread begins; 0 is now)  7 offset_us (from that start to the first job of this call)
--       then per job: id
-- REPLY OK ms outcomes, with one letter per id:
--         O  the job is revived
--         N  it is not dead
--         D  another job holds its unique key
--         X  it has expired
--         E  it would expire before it is due
--         S  a newer job has replaced it
--         L  later: the call has read too many bytes, so the client must send this id again
--       With a step, ' <start_ms> <offset_us>' for the next call follows the letters | STALE ms | OLD ms
-- AGAIN A repeat with the same turn returns the outcomes of the first call: see refused in prelude.lua.
-- WHY   After the cause of a failure is fixed, an operator retries the dead jobs. Their counts of attempts and crashes
--       start again at 0, and their old errors stay readable.
--
--       The jobs can be spread over time, for example one every 100 ms. A job of a spread is delayed even if it is
--       already due, because it would otherwise overtake the earlier jobs that are not promoted yet. Its header keeps
--       the first due time, so that a retry never extends an expiry.
--
--       The first write adds data, so a full Redis refuses that write, and nothing has moved.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local paused, limit, logged = unpack(call('HMGET', meta, 'paused', 'limit', 'log'))
local priority, from_start, keep = match(ARGV[4], '^(%d?)(v?)(k?)$')
local step, offset = tonumber(ARGV[5]), tonumber(ARGV[7])
local start = ARGV[6] == '0' and ms or tonumber(ARGV[6])
local running, poked = call('HLEN', active), call('LLEN', poke)
check_keys('HLEN', jobs, tries, minutes, unique, lines, saved)
check_keys('ZCARD', waiting, delayed, dead, completed, cancelled, timers)
check_keys('LLEN', fifo, wake)
check_keys('SCARD', gaps)
local entry = opened(logged)

-- retake returns the field and the new value with which a unique job takes its key in the hash unique again. It
-- returns only the field if an unfinished job holds that key. If the key is held until a certain time, the new
-- value keeps that time.
local taken, added = {}, {}
local function retake(id, body)
  local hash, mark = unique_of(body)
  if not hash then return end
  local _, place, timed = keyholder(call('HGET', unique, hash) or '')
  if place or added[hash] then return hash end
  return hash, id .. (timed or '') .. (mark ~= '' and ' w' or '')
end

-- next_due returns the due time (ms) of the next job of a spread. Redis sorts equal times by id, so an ordered job
-- gets a later millisecond than the previous job of its group.
local last_due, last_ordered = {}, nil
local function next_due(body)
  local name, order = group_of(body)
  local due = start + floor(offset / 1000)
  return order and last_due[name] == due and due + 1 or due
end

-- spread delays a job until due, a result of next_due. The head of an ordered group stays its head meanwhile.
local function spread(id, body, due)
  local name, order = group_of(body)
  if order then last_due[name], last_ordered = due, due end
  offset = math.max(offset, (due - start) * 1000) + step
  postpone(id, due, class(body))
  unblock_group(body)
  if entry then note(entry, 'reschedule', id, 'waiting', 'delayed', int(due)) end
end

-- change_header stores the new priority and retention in the header, where all later moves of the job read them.
local new_bodies = {}
local function change_header(id, body)
  local new_body = priority ~= '' and with_priority(body, priority) or body
  if keep == 'k' then new_body = kept_after_repair(new_body) end
  if new_body ~= body then append(new_bodies, id, new_body) end
  return new_body
end

-- without_values discards the saved values of a job, so that the job starts from the beginning, and returns its new
-- body.
local restarted = {}
local function without_values(id, body)
  body = without_saved_mark(body)
  append(new_bodies, id, body)
  append(restarted, id)
  return body
end

-- with_retry_mark adds the mark of a retry to the third field of a failure's line: see jobdata/history.go.
local function with_retry_mark(before, notes)
  local _, separators = string.gsub(notes, ';', '')
  return separators < 5 and before .. notes .. string.rep(';', 5 - separators) .. 'r'
end

local unlogged = {} -- jobs that have only the token of their last attempt in lines
local grouped = false
local seen, outcomes, ids, classes, records, bytes = {}, {}, {}, {}, {}, 0
for i = 8, #ARGV do
  local id, later = ARGV[i], bytes >= most
  local body = not later and not seen[id] and call('ZSCORE', dead, id) and call('HGET', jobs, id)
  local hash, value = retake(id, body or '')
  bytes = bytes + #(body or '')
  local due = body and step > 0 and next_due(body)
  outcomes[#outcomes + 1] = later and 'L' or not body and 'N' or retry_refusal(body) or hash and not value and 'D'
    or due and overdue(body, due) and 'E' or 'O'
  if outcomes[#outcomes] == 'O' then
    body = change_header(id, body)
    if from_start == 'v' and has_values(body) then body = without_values(id, body) end
    seen[id], ids[#ids + 1], classes[#classes + 1] = true, id, class(body)
    grouped = grouped or group_of(body) ~= '-'
    local record = call('HGET', tries, id)
    if record then
      records[#records + 1] = id
      record = string.gsub(record, '^%d+ %d+ %d+', '0 0 0')
      record = string.gsub(record, '^([^\n]*\n%d+ %d+ )(%S+)', with_retry_mark)
      records[#records + 1] = record
    end
    if match(call('HGET', lines, id) or '', '^%d+ %S+$') then unlogged[#unlogged + 1] = id end
    if entry then note(entry, 'revive', id, attempts(record)) end
    if due then spread(id, body, due) end
    if hash then
      added[hash], taken[#taken + 1] = true, hash
      taken[#taken + 1] = value
      if entry then note(entry, 'key', id, hash, match(value, ' (%d+)') or '-', match(value, ' w$') and 'W' or '-') end
    end
  end
end
if step == 0 then admit(ids, classes) end
withdraw_all(ids, dead)
local all = table.concat(outcomes)
-- The next call does not know the groups of these jobs, so it must begin after the last ordered job.
if last_ordered then offset = math.max(offset, (last_ordered + 1 - start) * 1000) end
if step > 0 then all = all .. ' ' .. int(start) .. ' ' .. int(offset) end

many('HSET', jobs, new_bodies)
write_moves()
many('HSET', unique, taken)
many('HSET', tries, records)
many('HDEL', lines, unlogged)
many('HDEL', saved, restarted)
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
if grouped then call('HSET', meta, 'grouped', '1') end
if step > 0 and #ids > 0 and poked == 0 then call('LPUSH', poke, '1') end
add_count('revived', #ids)
ring(paused, limit, running)
tell(entry, 'revive', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
