-- note_snoozer names a job in meta that has snoozed again and again for 15 minutes when it is due.
-- Package stuck finds it there, behind any number of delayed jobs. record is its value of tries.
local function note_snoozer(id, record, due)
  local since = match(record or '', '^%d+ %d+ 00(%d+)')
  if since and since * 1000 + 900000 <= due then plan(new_place, 'HSET', meta, 'snoozer', id) end
end

-- note_interrupted names the last 20 jobs with three interruptions in a row in meta, for package stuck.
local function note_interrupted(queue, id, record)
  if tonumber(match(record, '\n%d+ %d+ %S+ interrupted%p(%d+) ') or 0) < 3 then return end
  local list = {id}
  for other in string.gmatch(queue.interrupted or call('HGET', meta, 'interrupted') or '', '%S+') do
    if #list < 20 and other ~= id and call('HEXISTS', tries, other) == 1 then append(list, other) end
  end
  queue.interrupted = table.concat(list, ' ')
  plan(new_place, 'HSET', meta, 'interrupted', queue.interrupted)
end

-- note_arrival adds the job of enter_queue to an entry of the log. reserved_as is the state of a reserved id that it replaces.
local function note_arrival(entry, id, reserved_as, job)
  local due = job.state == 'delayed' and job.time or '-'
  note(entry, 'arrive', id, reserved_as or '-', job.state, due, match(job.body, HEADER_MAX_ATTEMPTS), attempts(job.tries))
end

-- note_key adds to an entry of the log that a job has taken a key. value is that of the field hash of unique.
local function note_key(entry, hash, value)
  local id, until_, mark = match(value, '^(%S*) ?(%d*) ?(w?)')
  note(entry, 'key', id, hash, until_ ~= '' and until_ or '-', mark ~= '' and 'W' or '-')
end
