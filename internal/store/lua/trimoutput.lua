-- trimoutput: deletes the output of ended jobs, a minute after their end if they have no retention, or to make room
-- KEYS  1 jobs HASH  2 waiting ZSET  3 delayed ZSET  4 active HASH  5 completed ZSET  6 cancelled ZSET  7 fired HASH
--       8 output HASH  9 texts ZSET
-- ARGV  1 expiring_by (ms; to make room, delete only the output of jobs whose retention ends by then. 0: delete none)
-- REPLY OK ms more (1: call again) deleted (texts, to make room) is_short (1: Redis uses over half of its memory)
--       first (when the job expires whose output would be deleted next, or 0)
-- AGAIN A repeat goes on with the next texts.
-- WHY   The output of jobs must not fill Redis, so the sweeper calls this script for each queue that has output. A
--       queue may keep a million completed jobs of which few have output, so the sorted set texts lists those few.
--
--       A job enters that set with its first write, and its score says when this script must look at the job again. A
--       minute after the end of the job, the script deletes the output if the job has no retention. If the job has
--       completed and is kept, its score becomes a large constant plus the end of its retention. So when Redis uses
--       over half of its memory, the output that would expire first is deleted first. An entry is only a hint, and is
--       checked against its job.
local DELETABLE, SHORT_ABOVE, BATCH = 1000000000000000, 0.5, 200
local BYTES_OF_BLOCK = 1100 -- in the memory of Redis, with its field
check_keys('HLEN', jobs, active, fired)
check_keys('ZCARD', waiting, delayed, completed, cancelled, texts)
local has_texts = call('HLEN', output) > 0
local used, room = memory_used()
local is_short = has_texts and (used or 0) > SHORT_ABOVE
local bytes, unlisted = 0, {}

-- is_listed_run says whether a schedule shows the job among its last runs. fire.lua deletes the output of those.
local listed_runs = {}
local function is_listed_run(id, body)
  local schedule = match(options(body), READ_SCHEDULE)
  if not schedule then return false end
  listed_runs[schedule] = listed_runs[schedule] or string.gsub(call('HGET', fired, schedule .. ' runs') or '', '\n', ' \n') .. ' '
  return string.find(listed_runs[schedule], ' ' .. id .. ' ', 1, true) ~= nil
end

-- next_score returns the score that a job must have in texts, or nothing if its output needs no entry. It deletes
-- the output of a job that has ended over a minute ago without a retention.
local function next_score(id)
  if call('HEXISTS', active, id) == 1 then return ms + FOLLOWERS_MS end
  local place, expiry = completed, call('ZSCORE', completed, id)
  if not expiry then place, expiry = cancelled, call('ZSCORE', cancelled, id) end
  local text = expiry and not living(id) and text_of(id)
  local body = text and not text.is_deleted and call('HGET', jobs, id)
  if not body then return end
  bytes = bytes + #body
  local followed_until = expiry - kept(body) + FOLLOWERS_MS
  if followed_until > ms then return followed_until end
  if placeholder(body) then
    bytes = bytes + #fields_of(id, text) * BLOCK_SIZE -- so that erase_text stays below its limit for one call
    erase_text(id)
    return
  end
  if place == completed and not is_listed_run(id, body) then return DELETABLE + expiry end
end

-- Jobs that are due for a look.
local due = call('ZRANGEBYSCORE', texts, '-inf', ms, 'LIMIT', 0, BATCH)
local more = #due == BATCH
for _, id in ipairs(due) do
  if bytes >= most then
    more = true
    break
  end
  local score = next_score(id)
  if score then list_text(id, score) else append(unlisted, id) end
end

-- Jobs whose retention is over. trim.lua deletes their output with them.
local expired = call('ZRANGEBYSCORE', texts, int(DELETABLE), int(DELETABLE + ms), 'LIMIT', 0, BATCH)
for _, id in ipairs(expired) do append(unlisted, id) end
more = more or #expired == BATCH

-- A node of release 1.8 lists no job in texts, and a deleted schedule leaves its runs behind. A sample finds such output.
local sampled = {}
for _, field in ipairs(is_short and call('HRANDFIELD', output, BATCH) or {}) do
  local id = match(field, '^%S*')
  local score = not sampled[id] and bytes < most and not call('ZSCORE', texts, id) and next_score(id)
  sampled[id] = true
  if score then
    list_text(id, score)
    more = more or score > DELETABLE
  end
end

-- Nothing is deleted while this script still lists jobs, because their output may expire earlier.
local after_now, deleted = '(' .. int(DELETABLE + ms), 0
if is_short and not more and ARGV[1] ~= '0' then
  local blocks_left = math.min((used - SHORT_ABOVE) * room / BYTES_OF_BLOCK, MOST_ERASED_FIELDS)
  local first = call('ZRANGEBYSCORE', texts, after_now, int(DELETABLE + ARGV[1]), 'WITHSCORES', 'LIMIT', 0, BATCH)
  for i = 1, #first, 2 do
    if blocks_left <= 0 then break end
    local id, expiry = first[i], first[i + 1] - DELETABLE
    local text = tonumber(call('ZSCORE', completed, id) or 0) == expiry and not living(id) and text_of(id)
    if text and not text.is_deleted then
      blocks_left = blocks_left - delete_for_room(id, text)
      deleted = deleted + 1
    end
    append(unlisted, id)
  end
end

call('ZREM', waiting, '') -- opener
write_moves()
many('ZREM', texts, unlisted)
if not has_texts then call('UNLINK', texts) end
local first = call('ZRANGEBYSCORE', texts, after_now, '+inf', 'WITHSCORES', 'LIMIT', 0, 1)[2]
return {'OK', int(ms), more and has_texts and 1 or 0, deleted, is_short and 1 or 0, first and int(first - DELETABLE) or '0'}
