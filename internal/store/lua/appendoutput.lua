-- appendoutput: adds text to the output of active jobs
-- KEYS  1 jobs HASH  2 waiting ZSET  3 active HASH  4 cancels SET  5 meta HASH  6 output HASH  7 texts ZSET
-- ARGV  then 5 per item: id, token, writer (h a handler, p a program), offset (of the text in what this attempt has written), text
-- REPLY OK ms verdicts, from the first piece on as far as the bytes go: O stored, X stored and marked to be cancelled, S stale
-- AGAIN the same; no byte is stored twice
-- WHY   Only the token of the current attempt may write. Bytes that are missing before an offset become the cut, so a
--       flood, a failover and a lack of memory need no rule of their own. Output must never take the room of jobs.
local HEAD_SIZE, TAIL_SIZE, SHORT_SIZE = 64000, 192000, 4000
local SHORT_ABOVE, NONE_ABOVE = 0.3, 0.6 -- of the memory of Redis
check_keys('HLEN', jobs, active, meta, output)
call('ZCARD', texts)
local marks, verdicts, bytes = call('SCARD', cancels), {}, 0

-- allowed_sizes returns how much of its start and of its end a text may keep if it needs a new block.
local used
local function allowed_sizes()
  used = used or memory_used() or NONE_ABOVE
  if used > NONE_ABOVE then return SHORT_SIZE, 0 end
  if used > SHORT_ABOVE then return SHORT_SIZE, SHORT_SIZE end
  return HEAD_SIZE, TAIL_SIZE
end

local function has_block(text, n)
  local start = n * BLOCK_SIZE
  return start < text.cut_from or text.size > text.cut_to and start + BLOCK_SIZE > text.cut_to and start < text.size
end

-- grown returns the size and the cut of a text after the bytes from start up to size were added.
local function grown(old, start, size)
  local head, tail = HEAD_SIZE, TAIL_SIZE
  if old.size == old.cut_to or not has_block(old, floor((size - 1) / BLOCK_SIZE)) then head, tail = allowed_sizes() end
  local has_gap, cut_from = start > old.size or tail == 0, nil
  if old.cut_to > old.cut_from then
    cut_from = old.cut_from
  elseif has_gap then
    cut_from = old.size
  elseif size > head + tail then
    cut_from = head
  else
    return {size = size, cut_from = 0, cut_to = 0}
  end
  return {size = size, cut_from = math.min(cut_from, head), cut_to = math.max(old.cut_to, has_gap and start or 0, size - tail)}
end

-- new_blocks returns a list (field value ...). Spaces fill the part of a block that belongs to the cut.
local function new_blocks(id, new, start, added)
  local list = {}
  for n = floor(start / BLOCK_SIZE), floor((new.size - 1) / BLOCK_SIZE) do
    if has_block(new, n) then
      local field, at, before = id .. ' ' .. int(n), n * BLOCK_SIZE - start, ''
      if at < 0 then before = string.sub((call('HGET', output, field) or '') .. string.rep(' ', -at), 1, -at) end
      append(list, field, before .. string.sub(added, math.max(at, 0) + 1, at + BLOCK_SIZE))
    end
  end
  return list
end

-- text_of_attempt returns the text to which a token writes, and the fields of an earlier text that it replaces. After
-- a wait or a yield that is the text of the earlier attempt: see exchange/main.lua.
local function text_of_attempt(id, token, writer)
  local old = text_of(id)
  if old and old.token == token then return old, {} end
  local body = call('HGET', jobs, id) or ''
  bytes = bytes + #body
  local enqueued = match(body, HEADER_ENQUEUED) or '0'
  if old and old.goes_on and old.enqueued == enqueued then
    old.base = old.size
    return old, {}
  end
  local empty = {enqueued = enqueued, writer = writer, first_fence = (halves(token)), base = 0, size = 0, cut_from = 0, cut_to = 0}
  return empty, old and fields_of(id, old) or {}
end

local function add(id, token, writer, offset, text)
  local old, unused = text_of_attempt(id, token, writer)
  offset = old.base + offset
  local start, size = math.max(offset, old.size), offset + #text
  if size <= start then return end
  local new = grown(old, start, size)
  for _, n in ipairs(new.cut_to > 0 and blocks_of(old) or {}) do
    if not has_block(new, n) then unused[#unused + 1] = id .. ' ' .. int(n) end
  end
  if writer == 'h' then writer = old.writer end
  call('ZREM', waiting, '') -- opener
  many('HDEL', output, unused)
  local fields = new_blocks(id, new, start, string.sub(text, start - offset + 1))
  new.enqueued, new.token, new.writer = old.enqueued, token, writer
  new.first_fence, new.base = old.first_fence, old.base
  append(fields, id, value_of_text(new))
  many('HSET', output, fields)
  if old.token ~= token then -- the first write of this attempt
    call('HSET', meta, 'outputs', '1')
    call('ZADD', texts, int(ms + FOLLOWERS_MS), id) -- see trimoutput.lua
  end
  bytes = bytes + #text + #unused * BLOCK_SIZE
end

for i = 1, #ARGV, 5 do
  if bytes >= most then break end
  local id, token, writer, offset, text = unpack(ARGV, i, i + 4)
  local verdict = 'S'
  if call('HGET', active, id) == token then
    verdict = marks > 0 and call('SISMEMBER', cancels, id) == 1 and 'X' or 'O'
    add(id, token, writer, tonumber(offset), text)
  end
  verdicts[#verdicts + 1] = verdict
end
return {'OK', int(ms), table.concat(verdicts)}
