-- count: does one step of a Counter for each of several queues
-- KEYS  for each queue: dead, jobs, tries, meta, saved, causes
-- ARGV  1 'dead', or 'strict' if a key of the wrong type fails the whole call  2 keys per queue
--       then 2 per queue: the name of a function below, and its input
-- REPLY OK ms replies (one per queue, from the first on as far as the work goes) failed (numbers of the queues that have
--       a key of the wrong type)
-- WHY   A summary of a queue's dead jobs by cause may have to read a million jobs, so it works in short steps.
--       counter.go decides which step comes next, and each function in the table step does one of them.
--
--       KEYS, ARGV and REPLY have the form of survey.lua in package overview, which also calls this script. The
--       variable work estimates the microseconds that a call has used, and keeps the call short. All writes may fail,
--       because a summary must also work on a full Redis and for a user who may only read.
local step, work, maxwork = {}, 0, 800

local function is_written(...)
  local reply = redis.pcall(...)
  return type(reply) ~= 'table' or not reply.err
end

-- history_of returns a text that changes when a dead job gets another kind or arrives from another queue, and the
-- number of jobs that were ever retried or deleted. The text is '' if it is unknown.
--
-- Release 1.9 does not count arrivals in dead_edits. But each of its moves writes the list moved_from without the
-- space that link.lua now keeps at its end, so the arrival is counted here.
local function history_of(meta)
  local edits, sources, revived, removed, dropped =
    unpack(call('HMGET', meta, 'dead_edits', 'moved_from', 'revived', 'removed', 'dropped'))
  edits = edits or '0'
  if sources and string.sub(sources, -1) ~= ' ' then
    edits = int(edits + 1)
    if not is_written('HSET', meta, 'dead_edits', edits, 'moved_from', sources .. ' ') then edits = '' end
  end
  return edits, (revived or 0) + (removed or 0) + (dropped or 0)
end

-- load returns the stored counts.
function step.load(_, _, _, _, _, _, causes)
  local stored = redis.pcall('GET', causes)
  if type(stored) ~= 'string' then stored = '' end
  work = work + 5 + #stored / 400
  return {stored}
end

-- check gets the number of removals and of jobs that the counts know, and then the score and id of the last job of
-- each chunk. It returns the two values of history_of, the time, the newest dead job (id score), and for each chunk
-- the number of jobs up to its end. It leaves out these numbers if the total and the removals are as before.
function step.check(input, dead, _, _, meta)
  local edits, removals = history_of(meta)
  local known_removals, known_jobs, positions = match(input, '^(%d+) (%d+)(.*)$')
  local scores, ids, ranks = {}, {}, {}
  for score, id in string.gmatch(positions, '(%S+) (%S+)') do
    append(scores, score)
    append(ids, id)
  end
  local n = #ids
  if n > 0 and (removals ~= tonumber(known_removals) or rank_behind(dead, scores[n], ids[n]) ~= tonumber(known_jobs)) then
    for i = 1, n do ranks[i] = rank_behind(dead, scores[i], ids[i]) end
  end
  work = work + 15 + n + 4 * #ranks
  return {edits, removals, int(ms), call('ZRANGE', dead, -1, -1, 'WITHSCORES'), ranks}
end

-- ids gets a limit and two positions. It returns the jobs (id score ...) behind the first position up to the second
-- one, and how many such jobs there are without the limit.
function step.ids(input, dead)
  local limit, after_score, after_id, last_score, last_id = match(input, '^(%d+) (%S+) (%S*) (%S+) (%S+)$')
  local start = after_id == '' and 0 or rank_behind(dead, after_score, after_id)
  local size = rank_behind(dead, last_score, last_id) - start
  local list = size > 0 and call('ZRANGE', dead, start, start + math.min(size, tonumber(limit)) - 1, 'WITHSCORES') or {}
  work = work + 15 + #list * 0.6
  return {list, size}
end

-- step.jobs gets a list of ids, and reads as many of them as the limit of work allows. It returns three values for
-- each job: its header or '', its last failure (or all its failures after a crash), and 1 if the job has saved a
-- value.
function step.jobs(input, _, jobs, tries, _, saved)
  local out = {}
  for id in string.gmatch(input, '%S+') do
    local body, record = call('HGET', jobs, id), call('HGET', tries, id) or ''
    local values = body and has_values(body) and call('HGET', saved, id) or ''
    local second = string.find(record, '\n', (string.find(record, '\n', 1, true) or 0) + 1, true)
    local has_crashed = string.find(record, '^[^\n]*\n%d+ %d+ %S+ stalled ')
    append(out, body and string.sub(match(body, HEADER_LINE), 1, 3000) .. '\n' or '')
    append(out, second and not has_crashed and string.sub(record, 1, second - 1) or record, match(values, '\n%S+ =') and 1 or 0)
    work = work + 5 + (#(body or '') + #record + #values) / 400
    if work >= maxwork then break end
  end
  return out
end

-- save stores the counts for a day, or deletes them if input is empty. It returns 1 if Redis has allowed that.
function step.save(input, _, _, _, _, _, causes)
  work = work + 5 + #input / 400
  if input == '' then return {is_written('UNLINK', causes) and 1 or 0} end
  return {is_written('SET', causes, input, 'EX', 86400) and 1 or 0}
end

local keys, replies, failed = tonumber(ARGV[2]), {}, {}
for i = 1, #KEYS / keys do
  if work >= maxwork then break end
  local ok, reply = pcall(step[ARGV[2 * i + 1]], ARGV[2 * i + 2], unpack(KEYS, (i - 1) * keys + 1, i * keys))
  if not ok then
    local text = type(reply) == 'table' and reply.err or tostring(reply)
    if ARGV[1] == 'strict' or not string.find(text, 'WRONGTYPE', 1, true) then return redis.error_reply(text) end
    append(failed, i)
  end
  replies[i] = ok and reply or false
end
return {'OK', int(ms), replies, failed}
