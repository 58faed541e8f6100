-- kinds: the kinds of some jobs of a queue, and their bytes; reads only
-- KEYS  1 jobs HASH
-- ARGV  1 count (of jobs that are read at random; all, if there are no more)
-- REPLY OK ms size (jobs that there are) kinds (kind jobs bytes ...)
-- AGAIN about the same
-- WHY   A sample bounds the work on a large queue. The bodies stay in Redis; large ones end the sample early.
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
