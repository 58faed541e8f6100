-- This part of the exchange applies the results that a node reports, which is called settling. For each result,
-- settle checks that its token still owns the job. It then completes the job, delays it for a retry, returns it to
-- waiting, or ends it as dead or cancelled. The node has decided which: its act (see ARGV in start.lua) says so, so
-- most results need no read of the job's body.
--
-- outcome is the parsed act of the result that is being settled. Its field record is the job's new value of tries,
-- if there is one.
local outcome = {text = false, verb = false, is_resent = false, delay_ms = 0, class_ = '', record = false}

-- read_act parses an act into outcome. It returns the optional parts that stand before the verb: the job's field in
-- the hash unique, the attempt's output, and for how many ms the attempt holds its group.
local BYTE_HOLD, BYTE_OUTPUT, BYTE_UNIQUE = 33, 43, 35 -- these parts begin with !, + and #
local UNIQUE_FIELD_SIZE = 22
local function read_act(text)
  local hold_ms, output, unique_field
  if groups and string.byte(text, 1) == BYTE_HOLD then hold_ms, text = match(text, '^!(%S+) (.*)$') end
  if results and string.byte(text, 1) == BYTE_OUTPUT then
    local size, from = match(text, '^%+(%d+) ()')
    output, text = string.sub(text, from, from + size - 1), string.sub(text, from + size)
  end
  if unique and string.byte(text, 1) == BYTE_UNIQUE then
    unique_field, text = string.sub(text, 2, UNIQUE_FIELD_SIZE + 1), string.sub(text, UNIQUE_FIELD_SIZE + 2)
  end
  if text ~= outcome.text then
    local letter, delay_ms, class_, record = match(#text > 1 and text or text .. ' 0  ', '^(%a) (%d+) (%S*) (.*)$')
    outcome.text, outcome.verb, outcome.delay_ms, outcome.class_ = text, string.upper(letter), delay_ms + 0, class_
    outcome.is_resent = letter ~= outcome.verb
    outcome.record = record ~= '' and string.gsub(record, '\n@', '\n' .. int(ms), 1)
  end
  return unique_field, output, hold_ms
end

-- body_of returns the body of the job of result j. The following results will need their bodies too if they have
-- the same act, or if their jobs have output. So it reads up to 16 bodies in one command.
local BODIES_AT_ONCE = 16
local result_bodies, bodies_from, bodies_to = nil, 0, 0
local has_text -- for each result, once finish_for_followers has asked
local function body_of(j)
  if j > bodies_to then
    local act, last = ARGV[RESULT_SIZE * j + RESULT_ACT], math.min(j + BODIES_AT_ONCE - 1, #ids)
    bodies_from, bodies_to = j, j
    for k = j + 1, last do
      local needs_body = has_text and has_text[k] or ARGV[RESULT_SIZE * k + RESULT_ACT] == act
      if not needs_body then break end
      bodies_to = k
    end
    result_bodies = call('HMGET', jobs, unpack(ids, j, bodies_to))
  end
  return result_bodies[j - bodies_from + 1]
end

-- finish_for_followers ends the job of result j if it has output, and would be deleted before its followers could read
-- the last lines. It returns until when the job is kept. For any other job it does nothing and returns nothing.
-- Only a call for a queue with output creates this function.
local finish_for_followers = queue.has_texts and function(j, state, announced)
  has_text = has_text or call('HMGET', output, unpack(ids))
  local body = has_text[j] and body_of(j)
  -- Define here: with_mark_for_followers, finish_followed
  return body and finish_followed(ids[j], state, body, announced)
end

-- The next three functions move a job. Each returns the job's new state, and then when the job is due or until when
-- it is kept. A third result is true if the job was cancelled in spite of its outcome.
--
-- complete completes the job of result j. The act says how long the job is kept, so the body is mostly not read. A
-- job that was removed meanwhile does not come back.
local function complete(queue, j, announced, may_have_text)
  local id, keep_ms, header = ids[j], outcome.delay_ms, nil
  counts.completed = counts.completed + 1
  local kept_until = may_have_text and keep_ms < FOLLOWERS_MS and finish_for_followers(j, 'completed', announced)
  if kept_until then return 'completed', kept_until end
  if keep_ms > 0 and outcome.class_ == CLASS_HEADER_ONLY then
    local body = body_of(j)
    header = body and string.sub(body, 1, (string.find(body, '\n', 1, true)))
    if not body then keep_ms = 0 end
  elseif keep_ms > 0 and not queue.sound and call('HEXISTS', jobs, id) == 0 then
    keep_ms = 0
  end
  return 'completed', finish_with(id, 'completed', announced, keep_ms, header)
end

-- cancel ends a job that an operator has cancelled while it ran.
local function cancel(j, announced, may_have_text)
  local id = ids[j]
  counts.cancelled = counts.cancelled + 1
  local kept_until = may_have_text and finish_for_followers(j, 'cancelled', announced)
  return 'cancelled', kept_until or finish(id, 'cancelled', call('HGET', jobs, id) or '', announced), true
end

-- move_unfinished handles every verb other than VERB_COMPLETE. A unique job does not run again if a newer job has
-- taken its key.
local function move_unfinished(queue, id, announced, is_unique)
  local verb = outcome.verb
  local body = is_unique and verb ~= VERB_EXPIRE and verb ~= VERB_DEAD and verb ~= VERB_LAST_STALL and call('HGET', jobs, id)
  if body and superseded(body) then
    counts.cancelled = counts.cancelled + 1
    return 'cancelled', finish_superseded(id, body, outcome.record or call('HGET', tries, id), announced), true
  end
  if verb == VERB_EXPIRE then
    counts.expired = counts.expired + 1
    queue.more_expired = (queue.more_expired or 0) + outcome.delay_ms
    return 'cancelled', finish(id, 'cancelled', call('HGET', jobs, id) or '', announced)
  end
  if verb == VERB_RETRY or verb == VERB_DEAD then counts.failed = counts.failed + 1 end
  if verb == VERB_STALL or verb == VERB_LAST_STALL then counts.stalled = (counts.stalled or 0) + 1 end
  if verb == VERB_DEAD or verb == VERB_LAST_STALL then
    counts.dead = counts.dead + 1
    return 'dead', finish_with(id, 'dead', announced)
  end
  if verb == VERB_RELEASE or verb == VERB_STALL and outcome.delay_ms == 0 then
    queue.ranked = true
    admit_first(id, outcome.class_)
    if outcome.record then note_interrupted(queue, id, outcome.record) end
    if verb == VERB_RELEASE and saved and queue.saves then end_expiry_if_moved(id) end
    return 'waiting'
  end
  -- The rest is delayed: VERB_RETRY, VERB_SNOOZE, VERB_UNSERVED and VERB_STALL.
  if verb == VERB_RETRY then counts.retried = counts.retried + 1 end
  local due, class_, signal = ms + outcome.delay_ms, match(outcome.class_, '^(%d*)%??(.*)$')
  if signal ~= '' then due = open_wait(id, signal, due, queue.entry) end
  if verb == VERB_SNOOZE then note_snoozer(id, outcome.record, due) end
  queue.postponed = queue.postponed + 1
  postpone(id, due, class_)
  return 'delayed', due
end

-- keep_attempt collects what later steps store of an attempt: its output, and its token if the job has ended and is
-- kept.
--
-- No token is stored for an expired job, which has not run, or for a job without output of which only the header
-- stays to reserve its id. The usual job of a pull worker is of that second sort, except that its lease must be
-- deleted from progress. Its output is ONLY_PROGRESS.
local ONLY_PROGRESS = 'p 0 0\t'
local function keep_attempt(queue, id, token, state, time, output)
  if output == ONLY_PROGRESS and outcome.class_ == CLASS_HEADER_ONLY and state == 'completed' and time and not queue.saves and not queue.has_texts then
    queue.reported[#queue.reported + 1] = id
    return
  end
  if output then append(queue.settled, {id, token, state, time, output, outcome.verb}) end
  if state == 'dead' or time and state ~= 'delayed' and outcome.verb ~= VERB_EXPIRE and (outcome.class_ ~= CLASS_HEADER_ONLY or output) then
    local list = queue.last_attempts
    local length = #list
    if output then
      local flags, remark = match(output, '^(%a*)(%S*)')
      local lacks_progress = state == 'dead' and match(flags, 'p') and match(remark, '^;[^;]*$')
      if lacks_progress then -- a pull worker sends its progress to Redis through any node
        -- Define here: progress_note
        remark = remark .. progress_note(id, token)
      end
      token = token .. remark
    end
    list[length + 1], list[length + 2] = id, token
  end
end

-- note_settled adds result j to the log. token is the token that the result came with.
local function note_settled(entry, j, token, is_cancelled, state, time)
  local verb, fence, owner = is_cancelled and VERB_CANCEL or outcome.verb, halves(held[j])
  local due, kept_until = state == 'delayed' and int(time) or '-', state ~= 'delayed' and time and int(time) or '-'
  note(entry, 'settle', ids[j], state, fence, owner, outcome.is_resent and string.lower(verb) or verb,
    attempts(outcome.record or call('HGET', tries, ids[j])), due, kept_until, token ~= held[j] and halves(token) or '-')
end

-- refuse_stale counts a result whose token is not valid. It does not count a result that was sent twice, because
-- the first copy may have been applied.
local function refuse_stale(queue, id, token, is_duplicate)
  local maybe_copy = is_duplicate or outcome.is_resent
  if not maybe_copy then counts.stale = counts.stale + 1 end
  if not queue.entry then return end
  local fence, owner = halves(token)
  note(queue.entry, 'stale', id, fence, owner, maybe_copy and string.lower(outcome.verb) or outcome.verb)
end

-- write_results makes the first writes of an exchange, and stores the session's turn. new_tries is a list (id value
-- ...).
local function write_results(new_tries)
  call('ZREM', waiting, '') -- opener: what follows may be written when Redis is full
  many('HSET', tries, new_tries)
  write_moves()
  if holder_after then call('HSET', holders, session, holder_after) end
end

-- release_keys deletes the unique keys of ended jobs. A key stays if another job has taken it, or if it is held
-- until a certain time.
local function release_keys(fields, owners, entry)
  local values, free = call('HMGET', unique, unpack(fields)), {}
  for i = 1, #fields do
    if values[i] == owners[i] or values[i] == owners[i] .. ' w' then
      free[#free + 1] = fields[i]
      if entry then note(entry, 'release', owners[i], fields[i]) end
    end
  end
  many('HDEL', unique, free)
end

-- settle ends the attempts that the session reports. It returns a verdict for each result, and the
-- ids of the jobs that are no longer active.
local function settle(queue)
  local marks, listening, entry = queue.marks, queue.listening, queue.entry
  local verdicts, seen, stopped, settled = {}, {}, {}, 0
  -- plain lists the completed jobs that are deleted at once, and marked the jobs that were in cancels. new_tries is
  -- (id value ...).
  local plain, marked, new_tries = {}, {}, {}
  local unique_fields, unique_owners = unique and {}, unique and {} -- the keys of ended jobs, and their ids
  local last_act, unique_field, output, hold_ms, announced, may_have_text
  for j = 1, #ids do
    local id, token, act = ids[j], ARGV[RESULT_SIZE * j + RESULT_TOKEN], ARGV[RESULT_SIZE * j + RESULT_ACT]
    if act ~= last_act then -- most results have the same act as the previous one
      last_act = act
      unique_field, output, hold_ms = read_act(act)
      announced = listening or output and match(output, '^%a*e')
      may_have_text = output and queue.has_texts
    end
    if held[j] ~= token or seen[id] then
      verdicts[j] = VERDICT_STALE
      refuse_stale(queue, id, token, seen[id])
    else
      settled = settled + 1
      seen[id], stopped[settled], verdicts[j] = true, id, VERDICT_SETTLED
      if hold_ms then queue.holds[id] = hold_ms end
      local state, time, is_cancelled = 'completed', nil, false
      if marks > 0 and call('SISMEMBER', cancels, id) == 1 then
        append(marked, id)
        state, time, is_cancelled = cancel(j, announced, may_have_text)
      elseif outcome.text == VERB_COMPLETE and not announced and not may_have_text then -- most results
        plain[#plain + 1] = id
      elseif outcome.verb == VERB_COMPLETE then
        state, time = complete(queue, j, announced, may_have_text)
      else
        state, time, is_cancelled = move_unfinished(queue, id, announced, unique_field)
      end
      if is_cancelled then verdicts[j] = VERDICT_CANCELLED end
      if outcome.record then append(new_tries, id, outcome.record) end
      if unique_field and state ~= 'delayed' and state ~= 'waiting' then
        unique_fields[#unique_fields + 1], unique_owners[#unique_owners + 1] = unique_field, id
      end
      if lines then keep_attempt(queue, id, token, state, time, output) end
      if entry then note_settled(entry, j, token, is_cancelled, state, time) end
    end
  end
  counts.completed = counts.completed + #plain
  queue.running = queue.running - settled
  queue.tried = queue.tried or #new_tries > 0
  finish_plain(plain, queue.tried)
  deactivate(stopped, marked)
  write_results(new_tries)
  if unique and #unique_fields > 0 then release_keys(unique_fields, unique_owners, entry) end
  return settled == #ids and counts.cancelled == 0 and string.rep(VERDICT_SETTLED, settled) or table.concat(verdicts), stopped
end


-- settle_alike is a cheaper settle for the usual report of a pull worker: all tokens are valid, all results have
-- the same act, and they complete jobs of which only the header stays to reserve the id. In any other case it
-- returns nothing, and has changed nothing. A call with a session does not create this function.
local settle_alike = session == NO_SESSION and results and function(queue)
  local count, act = #ids, ARGV[RESULT_SIZE + RESULT_ACT]
  if count == 0 or queue.marks > 0 or queue.listening or queue.saves or queue.has_texts then return end
  local unique_field, output, hold_ms = read_act(act)
  if unique_field or hold_ms or output ~= ONLY_PROGRESS or outcome.record then return end
  if outcome.verb ~= VERB_COMPLETE or outcome.class_ ~= CLASS_HEADER_ONLY or outcome.delay_ms == 0 then return end
  local args, seen = ARGV, {}
  for j = 1, count do
    local id = ids[j]
    if args[RESULT_SIZE * j + RESULT_ACT] ~= act or args[RESULT_SIZE * j + RESULT_TOKEN] ~= held[j] or seen[id] then return end
    seen[id] = true
  end
  local kept_until, find, sub = ms + outcome.delay_ms, string.find, string.sub
  local headers = {}
  for before = 0, count - 1, BODIES_AT_ONCE do
    local bodies = call('HMGET', jobs, unpack(ids, before + 1, math.min(before + BODIES_AT_ONCE, count)))
    for i = 1, #bodies do
      local body, id, at = bodies[i], ids[before + i], 2 * (before + i)
      if not body then return end
      headers[at - 1] = id
      headers[at] = sub(body, 1, (find(body, '\n', 1, true)))
    end
  end
  if queue.entry then
    for j = 1, count do note_settled(queue.entry, j, held[j], false, 'completed', kept_until) end
  end
  counts.completed, queue.running, queue.reported = count, queue.running - count, ids
  -- Define here: finish_headers
  finish_headers(ids, headers, kept_until, queue.tried)
  deactivate(ids, {})
  write_results({})
  return string.rep(VERDICT_SETTLED, count), ids
end
