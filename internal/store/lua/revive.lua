-- revive: dead -> waiting, with all attempts again
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 active HASH  7 dead ZSET  8 senders HASH
--       9 meta HASH  10 minutes HASH  11 wake LIST  12 log LIST  13 delayed ZSET  14 completed ZSET  15 cancelled ZSET
--       16 unique HASH  17 lines HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  then per job: id
-- REPLY OK ms outcomes, one letter per id: O revived, N not dead, D another job has its unique key, X it has expired,
--       S a newer job has replaced it, L later (too many bytes for one step) | STALE ms | OLD ms
-- AGAIN the outcomes of the first time
-- WHY   The counts start again, and the errors stay readable. Adding the job to waiting is the first write: if Redis is
--       full it refuses this one, and nothing has moved.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local paused, limit, logged = unpack(call('HMGET', meta, 'paused', 'limit', 'log'))
local running = call('HLEN', active)
check_keys('HLEN', jobs, tries, minutes, unique, lines)
check_keys('ZCARD', waiting, delayed, dead, completed, cancelled)
check_keys('LLEN', fifo, wake)
check_keys('SCARD', gaps)
local entry = opened(logged)

-- retake returns the field and value of a unique job in unique, or the field alone if a
-- living job has the key. A time that holds the key goes on.
local taken, added = {}, {}
local function retake(id, body)
  local mark, hash = match(options(body), ' o%a(w?)%d* u(' .. string.rep('%S', 22) .. ')')
  if not hash then return end
  local _, place, timed = keyholder(call('HGET', unique, hash) or '')
  if place or added[hash] then return hash end
  return hash, id .. (timed or '') .. (mark ~= '' and ' w' or '')
end

local unlogged = {} -- jobs that have only the token of their last attempt in lines
local grouped = false
local seen, outcomes, ids, classes, records, bytes = {}, {}, {}, {}, {}, 0
for i = 4, #ARGV do
  local id, later = ARGV[i], bytes >= most
  local body = not later and not seen[id] and call('ZSCORE', dead, id) and call('HGET', jobs, id)
  local hash, value = retake(id, body or '')
  bytes = bytes + #(body or '')
  outcomes[#outcomes + 1] = later and 'L' or not body and 'N' or overdue(body) and 'X' or superseded(body) and 'S' or hash and not value and 'D' or 'O'
  if outcomes[#outcomes] == 'O' then
    seen[id], ids[#ids + 1], classes[#classes + 1] = true, id, class(body)
    grouped = grouped or group_of(body) ~= '-'
    local record = call('HGET', tries, id)
    if record then
      records[#records + 1] = id
      record = string.gsub(record, '^%d+ %d+ %d+', '0 0 0')
      records[#records + 1] = record
    end
    if match(call('HGET', lines, id) or '', '^%d+ %S+$') then unlogged[#unlogged + 1] = id end
    if entry then note(entry, 'revive', id, attempts(record)) end
    if hash then
      added[hash], taken[#taken + 1] = true, hash
      taken[#taken + 1] = value
      if entry then note(entry, 'key', id, hash, match(value, ' (%d+)') or '-', match(value, ' w$') and 'W' or '-') end
    end
  end
end
admit(ids, classes)
withdraw_all(ids, dead)
local all = table.concat(outcomes)

write_moves()
many('HSET', unique, taken)
many('HSET', tries, records)
many('HDEL', lines, unlogged)
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
if grouped then call('HSET', meta, 'grouped', '1') end
add_count('revived', #ids)
ring(paused, limit, running)
tell(entry, 'revive', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
