-- peek: headers and tries of some jobs; reads only
-- KEYS  1 jobs HASH  2 tries HASH  3 lines HASH
-- ARGV  1 start (how many bytes of each payload)  then per job: id
-- REPLY OK ms records (header-or-empty size tries ...), one of each per id, from the first on as far as the bytes go
--       heads (for each record the first line of its value in lines) starts (of the payloads, unless start is 0)
-- AGAIN the same
-- WHY   A list of jobs must not carry their payloads out of Redis.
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
