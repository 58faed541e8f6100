-- openkinds: counts the unfinished jobs of some kinds among the first jobs of a queue; reads only
-- KEYS  1 jobs HASH  2 waiting ZSET  3 fifo LIST  4 gaps SET  5 delayed ZSET  6 active HASH  7 dead ZSET
--       8 completed ZSET  9 cancelled ZSET
-- ARGV  1 kinds (separated by spaces)  2 count (how many jobs to read of each of fifo, waiting and delayed)
--       then per job: id (from the previous reply)
-- REPLY OK ms partial (1 if some unfinished jobs were not read) kinds (kind jobs id ..., with the id of one such job)
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   The caller wants to know whether a queue has unfinished jobs of certain kinds, such as kinds for which no node
--       has a handler. The queue may be very long, so the script reads only the first jobs of each key.
--
--       A job without a handler is delayed again and again, so at the next call it may be too far back to be read. The
--       caller therefore passes the ids of its last reply, and these jobs are read wherever they are.
local count, partial = tonumber(ARGV[2]), 0
local found, seen = {}, {}
for kind in string.gmatch(ARGV[1], '%S+') do found[kind] = {jobs = 0} end

-- read_jobs counts the jobs of the wanted kinds among ids. It stops after 512 KiB of bodies.
local function read_jobs(ids)
  local bytes = 0
  for _, id in ipairs(ids) do
    if bytes >= most / 2 then
      partial = 1
      return
    end
    local body = not seen[id] and call('HGET', jobs, id) or ''
    local one = found[match(body, HEADER_KIND) or '']
    seen[id], bytes = true, bytes + #body
    if one then one.jobs, one.id = one.jobs + 1, one.id or id end
  end
end

local known = {}
for i = 3, #ARGV do
  if whereabouts(ARGV[i]) then append(known, ARGV[i]) end
end
read_jobs(known)

local line, in_line = call('LRANGE', fifo, 0, count - 1), {}
local gap = gapped(gaps, line)
for _, id in ipairs(line) do
  if not gap[id] then append(in_line, id) end
end
read_jobs(in_line)
read_jobs(call('ZRANGE', waiting, 0, count - 1))
read_jobs(call('ZRANGE', delayed, 0, count - 1))
if math.max(call('LLEN', fifo), call('ZCARD', waiting), call('ZCARD', delayed)) > count then partial = 1 end

-- A node holds a job without a handler only for a moment, so the active jobs of a busy queue can be left out.
if call('HLEN', active) <= count then read_jobs(call('HKEYS', active)) end

local out = {}
for kind, one in pairs(found) do
  if one.id then
    append(out, kind, one.jobs)
    append(out, one.id)
  end
end
return {'OK', int(ms), partial, out}
