-- readoutput: returns the state of a job, and its output from an offset on; reads only
-- KEYS  1 jobs HASH  2 active HASH  3 delayed ZSET  4 dead ZSET  5 completed ZSET  6 cancelled ZSET  7 lines HASH  8 output HASH
-- ARGV  1 id  2 fence (of the text that the caller has read)  3 from (counts only with that fence)  4 programs (1: also their output)
-- REPLY OK ms state header fence (of the attempt that began the text, or else of the newest) version (see outputtext.go)
--       size, and for the text before the cut and behind it:
--       offset text; then stored (1: the job has a text, 2: that was deleted to make room, else 0) | NONE ms
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   A user follows the output of a job until the job ends. If the state and the text were read separately, the job
--       could write its last lines and end in between, and the user would miss these lines. So one atomic step reads
--       both. A long text has lost its middle, which is called the cut. outputtext.go describes the format.
local id, known_fence, from = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local body, token = call('HGET', jobs, id), call('HGET', active, id)
if not body then return {'NONE', int(ms)} end
local state = token and 'active' or call('ZSCORE', delayed, id) and 'delayed' or call('ZSCORE', dead, id) and 'dead'
  or call('ZSCORE', completed, id) and 'completed' or call('ZSCORE', cancelled, id) and 'cancelled' or 'waiting'
local text = text_of(id)
local version = (token or '') .. '\n' .. (text and text.value or '')
if text and (text.enqueued ~= match(body, HEADER_ENQUEUED) or text.writer == 'p' and ARGV[4] ~= '1') then text = nil end

-- last_fence returns the fence of the last attempt of a job that has ended, or 0 if none is recorded.
local function last_fence() return tonumber(match(match(call('HGET', lines, id) or '', HEADER_LINE), '(%d+) %S+$') or 0) end

-- A completed job without a retention has a record of its last attempt only if that attempt could write output. If
-- there is no such record, the text comes from an earlier attempt, and is ignored.
if text and state == 'completed' and placeholder(body) and last_fence() == 0 then text = nil end

-- newest_fence returns the fence of the job's newest attempt. While a job waits for a retry, Redis has no record of
-- an attempt that has written nothing. The caller may have seen that attempt run, so the caller's fence counts too.
local function newest_fence()
  if token then return tonumber((halves(token))) end
  local seen = (state == 'waiting' or state == 'delayed') and known_fence or 0
  return math.max(text and halves(text.token) + 0 or 0, last_fence(), seen)
end

local function read_bytes(start, stop)
  if start >= stop then return '' end
  local first, fields = floor(start / BLOCK_SIZE), {}
  for n = first, floor((stop - 1) / BLOCK_SIZE) do fields[#fields + 1] = id .. ' ' .. int(n) end
  local blocks = call('HMGET', output, unpack(fields))
  for i = 1, #blocks do blocks[i] = blocks[i] or string.rep(' ', BLOCK_SIZE) end
  return string.sub(table.concat(blocks), start - first * BLOCK_SIZE + 1, stop - first * BLOCK_SIZE)
end

local fence, stored = newest_fence(), 0
if text then stored = text.is_deleted and 2 or 1 end

-- A text keeps its first fence across waits and yields, so that its followers read on and discard nothing.
local is_current = text and (text.goes_on or halves(text.token) + 0 == fence)
if is_current then fence = text.first_fence + 0 else text = {size = 0, cut_from = 0, cut_to = 0} end
if fence ~= known_fence then from = 0 end
local behind_cut = math.max(from, text.cut_to)
return {'OK', int(ms), state, match(body, HEADER_LINE), int(fence), version, int(text.size),
  int(from), read_bytes(from, text.cut_from), int(behind_cut), read_bytes(behind_cut, text.size), stored}
