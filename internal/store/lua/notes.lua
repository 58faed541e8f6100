-- These functions leave notes for other programs while a script moves a job. The first two record the ids of jobs
-- that seem to be stuck, so that package stuck can report them without searching the whole queue. The other two add
-- moves to the log of transitions, which tests and chaos runs read. Scripts get these functions as they get those
-- of prelude.lua.

-- note_snoozer stores a job's id in the field snoozer of meta, if the job has snoozed more than once, and will have
-- kept snoozing for 15 minutes when it is next due. Package stuck finds the job there, however many delayed jobs
-- are before it. record is the job's value of tries.
local function note_snoozer(id, record, due)
  local since = match(record or '', '^%d+ %d+ 00(%d+)')
  if since and since * 1000 + 900000 <= due then plan(new_place, 'HSET', meta, 'snoozer', id) end
end

-- note_interrupted adds a job to the field interrupted of meta, if its attempts were interrupted at least three
-- times in a row. The field lists the last 20 such jobs, for package stuck.
local function note_interrupted(queue, id, record)
  if tonumber(match(record, '\n%d+ %d+ %S+ interrupted%p(%d+) ') or 0) < 3 then return end
  local list = {id}
  for other in string.gmatch(queue.interrupted or call('HGET', meta, 'interrupted') or '', '%S+') do
    if #list < 20 and other ~= id and call('HEXISTS', tries, other) == 1 then append(list, other) end
  end
  queue.interrupted = table.concat(list, ' ')
  plan(new_place, 'HSET', meta, 'interrupted', queue.interrupted)
end

-- note_arrival adds a job that enter_queue has stored to an entry of the log. If the job replaces a reserved id,
-- reserved_as is the state of that id.
local function note_arrival(entry, id, reserved_as, job)
  local due = job.state == 'delayed' and job.time or '-'
  note(entry, 'arrive', id, reserved_as or '-', job.state, due, match(job.body, HEADER_MAX_ATTEMPTS), attempts(job.tries))
end

-- note_key adds to an entry of the log that a job has taken a unique key. hash and value are the field and its new
-- value in the hash unique.
local function note_key(entry, hash, value)
  local id, until_, mark = match(value, '^(%S*) ?(%d*) ?(w?)')
  note(entry, 'key', id, hash, until_ ~= '' and until_ or '-', mark ~= '' and 'W' or '-')
end
