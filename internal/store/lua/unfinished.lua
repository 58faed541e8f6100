-- unfinished: returns the next batch of a queue's waiting, delayed and active jobs; reads only
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 gaps SET  5 delayed ZSET  6 active HASH  7 dead ZSET  8 completed ZSET
--       9 cancelled ZSET
-- ARGV  1 cursor (0 for the first call; '' asks only for the numbers of jobs)
--       2 at_once (a queue with up to so many unfinished jobs is read in a single call)
--       3 budget (bytes to read)  4 group (jobs of other groups may be left out; '' for all)
-- REPLY OK ms cursor (0 at the end) waiting (id ...) delayed (id score ...) active (id token ...)
--       | OK ms and the numbers of waiting, delayed and active jobs
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   A bulk operation on unfinished jobs must find each of them, although the jobs keep changing their states. If it
--       read one state after the other, it would miss a job that moves to a state that it has already read, such as an
--       active job that fails and is delayed.
--
--       A job stays in the hash jobs in every state, so a scan of that hash misses none. But the scan also has to read
--       the bodies of ended jobs. So a queue with few unfinished jobs is instead read from the keys of the three
--       states, in one atomic step.
local cursor, budget, group = ARGV[1], tonumber(ARGV[3]), ARGV[4]
local queued, later, running = call('ZCARD', waiting) + call('LLEN', fifo), call('ZCARD', delayed), call('HLEN', active)
if cursor == '' then return {'OK', int(ms), math.max(backlog(waiting, fifo, gaps), 0), later, running} end

if cursor == '0' and queued + later + running <= tonumber(ARGV[2]) then
  local ids, line = call('ZRANGE', waiting, 0, -1), call('LRANGE', fifo, 0, -1)
  local gap = gapped(gaps, line)
  for i = 1, #line do
    if not gap[line[i]] then ids[#ids + 1] = line[i] end
  end
  return {'OK', int(ms), '0', ids, call('ZRANGE', delayed, 0, -1, 'WITHSCORES'), call('HGETALL', active)}
end

local ids = {}
for _ = 1, 80 do -- a few bodies at a time, since each may be large
  local page = call('HSCAN', jobs, cursor, 'COUNT', 5)
  local list = page[2]
  for i = 1, #list, 2 do
    budget = budget - #list[i + 1]
    if group == '' or match(options(list[i + 1]), READ_GROUP) == group then ids[#ids + 1] = list[i] end
  end
  cursor = page[1]
  if cursor == '0' or budget <= 0 then break end
end

-- take_out removes the jobs that are in key from ids, and returns them as (id value ...).
local function take_out(command, key, size)
  local found, rest = {}, {}
  if size == 0 then return found end
  for i = 1, #ids do
    local value = call(command, key, ids[i])
    if value then
      append(found, ids[i], value)
    else
      rest[#rest + 1] = ids[i]
    end
  end
  ids = rest
  return found
end

local tokens = take_out('HGET', active, running)
local due_times = take_out('ZSCORE', delayed, later)
local ranked = take_out('ZSCORE', waiting, call('ZCARD', waiting))
take_out('ZSCORE', completed, call('ZCARD', completed))
take_out('ZSCORE', dead, call('ZCARD', dead))
take_out('ZSCORE', cancelled, call('ZCARD', cancelled))
for i = 1, #ranked, 2 do ids[#ids + 1] = ranked[i] end -- the others are in fifo
return {'OK', int(ms), cursor, ids, due_times, tokens}
