-- kinds: counts the jobs and bytes of each kind in a random sample of a queue's jobs; reads only
-- KEYS  1 jobs HASH
-- ARGV  1 count (the size of the sample; a smaller queue is read completely)
-- REPLY OK ms size (the number of all jobs in the queue) kinds (kind jobs bytes ..., for the sample)
-- AGAIN A repeat reads another sample, and gives about the same result.
-- WHY   queuestore.Store.Kinds shows which kinds use the memory of a queue. Reading every job of a large queue
--       would block Redis, so the script reads a sample, and the caller scales the counts up. The sample ends early
--       after 4 MiB of bodies. Only the sums leave Redis.
local ids, read = call('HRANDFIELD', jobs, ARGV[1]), 0
local kinds, count, bytes = {}, {}, {}
for i = 1, #ids do
  if read > 4 * most then break end
  local body = call('HGET', jobs, ids[i])
  local kind = match(body, HEADER_KIND) or ''
  if not count[kind] then kinds[#kinds + 1], count[kind], bytes[kind] = kind, 0, 0 end
  count[kind], bytes[kind], read = count[kind] + 1, bytes[kind] + #ids[i] + #body, read + #body
end
local out = {}
for i = 1, #kinds do
  out[3 * i - 2], out[3 * i - 1], out[3 * i] = kinds[i], count[kinds[i]], bytes[kinds[i]]
end
return {'OK', int(ms), call('HLEN', jobs), out}
