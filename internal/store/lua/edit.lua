-- edit: gives waiting, delayed or dead jobs another kind, priority or payload, or begins their transfer to another queue
-- KEYS  1 jobs HASH  2 tries HASH  3 waiting ZSET  4 fifo LIST  5 gaps SET  6 delayed ZSET  7 active HASH  8 dead ZSET
--       9 completed ZSET  10 cancelled ZSET  11 senders HASH  12 meta HASH  13 wake LIST  14 log LIST  15 groups HASH
--       16 results HASH  17 lines HASH  18 adds HASH  19 saved HASH  20 ends STREAM  21 transfers HASH  22 unique HASH
--       23 fired HASH  24 output HASH
-- ARGV  1 client  2 turn  3 age_ms (as in enqueue)  4 from (the states that a job may have, '' for any)
--       5 kind (the new one)
--       6 priority (the new one), then k to apply kept_after_repair. For a transfer, arrive.lua applies it
--       7 payload (the new one, after a '=')
--       8 version (the job must still have this version: see jobdata.EditVersion)
--       9 target (the queue to move to)  10 token (identifies the transfer)  11 source (the name of this queue)
--       12 room (the bytes of memory that a transfer may use)
--       then per job: id, optionally followed by pairs ' <old option> <new option>' to replace in its header.
--       Each of the arguments 5 to 12 may be ''.
-- REPLY OK ms outcomes, with one letter per id:
--         W, D, X     the job was edited; it was waiting, delayed or dead
--         w, d, x     the same states, but the job already had these values
--         R           it is active
--         E           it has ended
--         M           its state is not among from
--         N           there is no such job
--         V           it has another version than the caller has read
--         B           its body cannot be parsed
--         F, U, G, S  the edit would break a promise of its flow, unique key, ordered group or schedule
--         Y           it is too large for room
--         L           later: the call has read too many bytes, so the client must send this id again
--       | STALE ms | OLD ms
-- AGAIN A repeat with the same turn returns the outcomes of the first call: see refused in prelude.lua.
-- WHY   An operator repairs jobs that are not running, for example after a producer has misspelt their kind. The script
--       finds each job and changes it in one atomic step, so that no node can claim the job in between. A job keeps its
--       position in the queue, unless its priority or group changes, or it was delayed for lack of a handler.
--
--       With a target, the script does step 1 of a move to another queue (see transfer.go): it takes the jobs out of
--       this queue, and parks them in the hash transfers.
--
--       The first write adds data, so a full Redis refuses that write, and nothing has changed.
local refusal = refused(ARGV[1], ARGV[2], ARGV[3])
if refusal then return refusal end
local from, new_kind, new_payload = ARGV[4], ARGV[5], ARGV[7]
local new_priority, keep = match(ARGV[6], '^(%d?)(k?)$')
local version, target, token, source, room = ARGV[8], ARGV[9], ARGV[10], ARGV[11], tonumber(ARGV[12])
local paused, limit, logged, fence = unpack(call('HMGET', meta, 'paused', 'limit', 'log', 'fence'))
local running = call('HLEN', active)
check_keys('HLEN', jobs, tries, groups, results, lines, adds, saved, transfers, unique, fired, output)
check_keys('ZCARD', waiting, delayed, dead, completed, cancelled)
check_keys('LLEN', fifo, wake)
check_keys('SCARD', gaps)
local entry = opened(logged)

-- find returns the state of a job that can be edited, the key that holds its id, and its score in that key.
local sets, states = {waiting, delayed, dead}, {'waiting', 'delayed', 'dead'}
local function find(id, body)
  for j = 1, #sets do
    local score = call('ZSCORE', sets[j], id)
    if score then return states[j], sets[j], tonumber(score) end
  end
  if lined(id, body) and not has_ended(id) then return 'waiting', fifo end
end

local function payload_of(body) return string.sub(body, #match(body, HEADER_LINE) + 2) end

local function version_of(body, state)
  return redis.sha1hex(match(body, HEADER_FIXED) .. (state == 'dead' and ' dead\n' or '\n') .. payload_of(body))
end

-- edited returns the new body. It returns nothing if the job lacks an option that the caller wants to replace,
-- which means that the job has changed since the caller read it.
local function edited(body, replacements)
  for old, new in string.gmatch(replacements, '(%S+) (%S+)') do body = body and with_option(body, old, new) end
  if not body then return end
  if new_kind ~= '' then body = with_kind(body, new_kind) end
  if new_priority ~= '' then body = with_priority(body, new_priority) end
  if new_payload ~= '' then body = match(body, HEADER_LINE) .. '\n' .. string.sub(new_payload, 2) end
  return body
end

-- held_key returns the job's field in the hash unique, if the value of that field names this job. If the job still
-- holds its unique key, the value follows.
local function held_key(id, body)
  local hash = unique_of(body)
  local value = hash and call('HGET', unique, hash)
  if value and match(value, '^%S*') == id then return hash, keyholder(value) and value end
end

local new_keys, old_keys, is_new_key = {}, {}, {} -- writes to and deletes from the hash unique

-- key_is_taken says whether another job holds the unique key that this job needs under its new kind. For a
-- transfer, arrive.lua checks that in the target queue.
local function key_is_taken(id, body, new_body)
  local hash = unique_of(new_body)
  if target ~= '' or hash == unique_of(body) then return false end
  local _, value = held_key(id, body)
  if not value then return false end
  return is_new_key[hash] or (keyholder(call('HGET', unique, hash) or '') or id) ~= id
end

-- is_last_run says whether the job is the newest run of a schedule that forbids overlaps. The schedule's next tick
-- looks for that job in this queue, so the job must not move away.
local function is_last_run(id, body)
  local name = match(options(body), READ_SCHEDULE_WITHOUT_OVERLAP)
  return name and match(call('HGET', fired, name .. ' runs') or '', '^%d+ (%S+)') == id
end

-- broken_promise returns the outcome that refuses an edit, or nothing if the edit is allowed:
--
--   - F: a flow enqueues its jobs again from its own record, so their queue, kind and payload must stay.
--   - U: a unique key belongs to a kind and a queue, and another job holds the key for the new kind.
--   - S: see is_last_run.
--   - G: with another priority or queue, an ordered job could overtake others of its group, or be overtaken.
local function broken_promise(id, body, new_body, state)
  local moves, renames = target ~= '', match(body, HEADER_KIND) ~= match(new_body, HEADER_KIND)
  if string.find(options(body), OPT_FLOW, 1, true) and (moves or renames or payload_of(body) ~= payload_of(new_body)) then return 'F' end
  if renames and unique_of(body) and unique_of(body) == unique_of(new_body) then return 'V' end -- the caller has read another job
  if key_is_taken(id, body, new_body) then return 'U' end
  if moves and is_last_run(id, body) then return 'S' end
  local name, order = group_of(body)
  if not order then return end
  local is_in_line = state ~= 'dead' and match(call('HGET', groups, name) or '', ' %a (%S+)$') ~= id
  if moves or is_in_line and class(body) ~= class(new_body) then return 'G' end
end

-- add_bookmark lets claims find a waiting job under its new kind. A claim skips the ranges in which the bookmarks
-- show no kind that it may take (see exchange/bookmarks.lua), so without this it could skip the edited job.
local RANGE_SIZE = 140737488355328
local bookmarks = {} -- by field, as far as this call has read them
local new_bookmarks = {[meta] = {}, [groups] = {}} -- (field value ...)
local function add_bookmark(score)
  local hash, field, generation = meta, 'passed ' .. floor(score / RANGE_SIZE), ''
  if score >= lanes_start then
    hash, generation = groups, '%d+ '
    field = fmt('passed %d %d', floor((score - lanes_start) / lane_size), floor(score % lane_size / lane_part))
  end
  local text = bookmarks[field] or call('HGET', hash, field) or ''
  bookmarks[field] = text
  local low, high = match(text, '^' .. generation .. '(%d+) (%d+)')
  if not low or score < tonumber(low) or score >= tonumber(high) then return end
  local label = ' ' .. new_kind .. '='
  local at, stop = string.find(text, label, 1, true)
  if at then
    local old, rest = match(text, '^(%d+)(.*)$', stop + 1)
    if tonumber(old) <= score then return end
    text = string.sub(text, 1, at - 1) .. rest
  end
  bookmarks[field] = text .. label .. int(score)
  append(new_bookmarks[hash], field, bookmarks[field])
end

-- served_now handles a job that was delayed because no node had a handler for it. With another kind or queue, that
-- job need not wait any longer. served_now then returns the job's value of tries with the count of such delays
-- reset, and otherwise nothing. expedite.lua recognizes these jobs by the same rule.
local function served_now(id, body, new_body, state)
  if state ~= 'delayed' or target == '' and match(body, HEADER_KIND) == match(new_body, HEADER_KIND) then return end
  local record = call('HGET', tries, id) or ''
  if not match(record, '^%d+ %d+ [1-9]') or tonumber(match(options(body), READ_DUE) or 0) > ms then return end
  return (string.gsub(record, '^(%d+ %d+) %d+', '%1 0'))
end

local new_bodies, new_tries = {}, {}
local readmitted, classes = {}, {} -- jobs that go behind all others of their priority
local renames_dead = false -- summaries count dead jobs by kind, so they must read them again

-- change plans the edit of a job that stays in this queue.
local function change(id, body, new_body, state, place, score)
  local record, is_reranked = served_now(id, body, new_body, state), class(body) ~= class(new_body)
  local hash, value = held_key(id, body)
  append(new_bodies, id, new_body)
  if record then append(new_tries, id, record) end
  if record or state == 'waiting' and (is_reranked or group_of(body) ~= group_of(new_body)) then
    withdraw(id, place)
    append(readmitted, id)
    append(classes, class(new_body))
  elseif is_reranked and state == 'delayed' then
    postpone(id, floor(score), class(new_body))
  elseif place == waiting and new_kind ~= '' then
    add_bookmark(score)
  end
  if state == 'dead' and new_kind ~= '' then renames_dead = true end
  if entry then note(entry, 'edit', id, state, record and 'waiting' or state) end
  local new_hash = unique_of(new_body)
  if not hash or hash == new_hash then return end
  append(old_keys, hash)
  if not value then return end
  is_new_key[new_hash] = true
  append(new_keys, new_hash, value)
  if entry then note_key(entry, new_hash, value) end
end

-- send_off parks a job for a transfer. The job keeps its unique key in this queue until it has arrived, because the
-- target may refuse the job, which then comes back.
local leaving, count = {}, 0 -- the new fields of transfers, and the number of their jobs
local function send_off(id, body, new_body, state, place, score)
  local record, hash, value = served_now(id, body, new_body, state), held_key(id, body)
  count = count + 1
  local head = {token, count, target, int(ms), record and 'waiting' or state, int(floor(score or 0)), fence or '0'}
  if value then
    append(head, 'k' .. string.gsub(string.sub(value, #id + 1), ' ', ''))
    append(new_keys, hash, id .. ' ' .. int(ms + memory))
  elseif hash then
    append(old_keys, hash)
  end
  if chosen(body) then new_body = with_origin(new_body, source) end
  append(leaving, id, table.concat(head, ' '))
  append(leaving, id .. ' old', body)
  append(leaving, id .. ' body', new_body)
  append(leaving, id .. ' tries', record or call('HGET', tries, id) or '')
  append(leaving, id .. ' saved', has_values(body) and call('HGET', saved, id) or '')
  append(leaving, id .. ' lines', call('HGET', lines, id) or '')
  leave_queue(id, body, place, target)
  if entry then note(entry, 'leave', id, state, FOR_EVER) end
end

local letters = {waiting = 'W', delayed = 'D', dead = 'X'}
local seen, bytes = {}, 0
local step_bytes = room and math.min(most, room / 8) or most -- for a moment a transfer has three copies of a job
local function edit(id, replacements)
  if bytes >= step_bytes then return 'L' end
  local body = not seen[id] and call('HGET', jobs, id)
  if not body then return 'N' end
  seen[id], bytes = true, bytes + #body
  if call('HEXISTS', active, id) == 1 then return from == '' and 'R' or 'M' end
  local state, place, score = find(id, body)
  if not state then return string.find(options(body), OPT_REMOVED, 1, true) and 'N' or 'E' end
  if from ~= '' and not string.find(from, state, 1, true) then return 'M' end
  if not match(body, HEADER_FIXED) or not string.find(body, '\n', 1, true) then return 'B' end
  if version ~= '' and version ~= version_of(body, state) then return 'V' end
  local new_body = edited(body, replacements)
  if not new_body then return 'V' end
  if new_body == body and target == '' then return string.lower(letters[state]) end
  local broken = broken_promise(id, body, new_body, state)
  if broken then return broken end
  if keep == 'k' and target == '' then new_body = kept_after_repair(new_body) end
  if room and 2 * (bytes - #body + #new_body) > room then return count > 0 and 'L' or 'Y' end
  local first = #leaving + 1
  local apply = target == '' and change or send_off
  apply(id, body, new_body, state, place, score)
  -- The job's errors, saved values and log lines count too.
  for i = first + 7, #leaving, 2 do bytes = bytes + #leaving[i] end
  return letters[state]
end

local outcomes = {}
for i = 13, #ARGV do
  outcomes[#outcomes + 1] = outcomes[#outcomes] == 'L' and 'L' or edit(match(ARGV[i], '^(%S*)(.*)$'))
end
local all = table.concat(outcomes)

many('HSET', jobs, new_bodies)
many('HSET', transfers, leaving)
many('HDEL', unique, old_keys)
many('HSET', unique, new_keys)
many('HSET', meta, new_bookmarks[meta])
many('HSET', groups, new_bookmarks[groups])
write_moves() -- the old and the new place can be the same key
admit(readmitted, classes)
write_moves()
many('HSET', tries, new_tries)
if count > 0 then call('HSET', meta, 'transfers', '1') end
if renames_dead then call('HINCRBY', meta, 'dead_edits', 1) end
call('HSET', senders, ARGV[1], ARGV[2] .. ' ' .. int(ms) .. ' ' .. all)
ring(paused, limit, running)
tell(entry, 'edit', ARGV[1], ARGV[2])
return {'OK', int(ms), all}
