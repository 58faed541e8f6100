-- peek: returns the headers and the attempt histories of some jobs, without their whole payloads; reads only
-- KEYS  1 jobs HASH  2 tries HASH  3 lines HASH
-- ARGV  1 start (how many bytes of each payload to return)  then per job: id
-- REPLY OK ms records heads starts. They cover the first ids, up to 1 MiB of data read:
--         records  for each job its header, the size of its payload, and its value of tries. A missing job has '' and -1
--         heads    for each job the first line of its value in lines
--         starts   the first bytes of each payload, unless start is 0
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   A list of jobs shows their kinds, times and errors. But a job's header and its payload are one value in Redis,
--       and the payload can be large. So this script cuts the header out inside Redis, and a listing transfers no more
--       of a payload than it shows.
local out, heads, starts, bytes, start = {}, {}, {}, 0, tonumber(ARGV[1])
local any_lines = call('HLEN', lines) > 0
for i = 2, #ARGV do
  if bytes >= most then break end
  local body = call('HGET', jobs, ARGV[i])
  local record = call('HGET', tries, ARGV[i]) or ''
  local logged = any_lines and call('HGET', lines, ARGV[i]) or ''
  heads[i - 1] = match(logged, '^[^\n]*')
  bytes = bytes + (body and #body or 0) + #record + #logged
  local header = body and match(body, HEADER_LINE) or ''
  out[#out + 1] = string.sub(header, 1, 3000)
  out[#out + 1] = body and math.max(#body - #header - 1, 0) or -1
  out[#out + 1] = record
  if start > 0 then starts[i - 1] = string.sub(body or '', #header + 2, #header + 1 + start) end
end
return {'OK', int(ms), out, heads, starts}
