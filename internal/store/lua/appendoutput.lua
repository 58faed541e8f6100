-- appendoutput: adds text to the output of active jobs
-- KEYS  1 jobs HASH  2 waiting ZSET  3 active HASH  4 cancels SET  5 meta HASH  6 output HASH  7 texts ZSET
-- ARGV  then 5 per item: id, token, writer (h a handler, p a program; then the job's enqueue time in ms, if the caller knows it),
--       offset (of the text in what this attempt has written), text
-- REPLY OK ms verdicts, from the first piece on as far as the bytes go: O stored, X stored and marked to be cancelled, S stale
-- AGAIN A repeat gives the same verdicts, and stores no byte twice.
-- WHY   A running job sends its output in pieces, so that users can follow it. Only the token of the job's current
--       attempt may write. The text is stored in blocks of 1,000 bytes: outputtext.go describes the format.
--
--       A long text loses its middle, which is called the cut. Bytes that are missing before the offset of a piece
--       become part of the cut too, so a writer that drops text and a failover that loses text need no rule of their
--       own. Output must not take the memory that jobs need, so a text keeps less once Redis has used 30 % of its
--       memory, and still less above 60 %.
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

-- grown returns where the cut of a text begins and ends after the bytes from start up to size were added.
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
    return 0, 0
  end
  return math.min(cut_from, head), math.max(old.cut_to, has_gap and start or 0, size - tail)
end

-- add_blocks adds blocks to a list (field value ...). Spaces fill the part of a block that belongs to the cut.
local function add_blocks(list, id, new, start, added)
  for n = floor(start / BLOCK_SIZE), floor((new.size - 1) / BLOCK_SIZE) do
    if has_block(new, n) then
      local field, at, before = fmt('%s %d', id, n), n * BLOCK_SIZE - start, ''
      if at < 0 then before = string.sub((call('HGET', output, field) or '') .. string.rep(' ', -at), 1, -at) end
      append(list, field, before .. string.sub(added, math.max(at, 0) + 1, at + BLOCK_SIZE))
    end
  end
end

-- The jobs of a call share their reads and writes. write_texts sends the writes that add has collected.
local ids, has_text = {}, {}
for i = 1, #ARGV, 5 do ids[#ids + 1] = ARGV[i] end
local tokens = read_fields(active, ids)
for n, value in ipairs(read_fields(output, ids)) do has_text[ids[n]] = value end
local old_fields, new_fields, new_texts, is_unwritten, look_at = {}, {}, {}, {}, int(ms + FOLLOWERS_MS)
local function write_texts()
  if #new_fields == 0 then return end
  call('ZREM', waiting, '') -- opener
  many('HDEL', output, old_fields)
  many('HSET', output, new_fields)
  if #new_texts > 0 then call('HSET', meta, 'outputs', '1') end
  many('ZADD', texts, new_texts) -- see trimoutput.lua
  old_fields, new_fields, new_texts, is_unwritten = {}, {}, {}, {}
end

-- text_of_attempt returns the text to which a token writes, and an earlier text if it replaces one. After
-- a wait or a yield it writes to the text of the earlier attempt: see exchange/main.lua.
local function text_of_attempt(id, token, writer, enqueued)
  local old = has_text[id] and text_of(id)
  if old and old.token == token then return old end
  if enqueued == '' then -- a pull worker sends only the token of its job
    local body = call('HGET', jobs, id) or ''
    bytes = bytes + #body
    enqueued = match(body, HEADER_ENQUEUED) or '0'
  end
  if old and old.goes_on and old.enqueued == enqueued then
    old.base = old.size
    return old
  end
  return {enqueued = enqueued, token = false, writer = writer, base = 0, size = 0, cut_from = 0, cut_to = 0}, old
end

local function drop_field(field)
  append(old_fields, field)
  bytes = bytes + BLOCK_SIZE
end

local function add(id, token, writer, enqueued, offset, added)
  if is_unwritten[id] then write_texts() end -- the next piece of a job builds on the piece before it
  local text, replaced = text_of_attempt(id, token, writer, enqueued)
  offset = text.base + offset
  local start, size = math.max(offset, text.size), offset + #added
  if size <= start then return end
  if replaced then
    for _, field in ipairs(fields_of(id, replaced)) do drop_field(field) end
  end
  local cut_from, cut_to = grown(text, start, size)
  local old_blocks = cut_to > 0 and blocks_of(text)
  text.size, text.cut_from, text.cut_to = size, cut_from, cut_to
  for n = 1, old_blocks and #old_blocks or 0 do
    if not has_block(text, old_blocks[n]) then drop_field(id .. ' ' .. int(old_blocks[n])) end
  end
  add_blocks(new_fields, id, text, start, start > offset and string.sub(added, start - offset + 1) or added)
  if text.token ~= token then append(new_texts, look_at, id) end -- the first write of this attempt
  if writer == 'p' then text.writer = writer end
  if text.is_deleted or text.goes_on then text.is_deleted, text.goes_on = nil, nil end
  text.token = token
  append(new_fields, id, value_of_text(text))
  has_text[id], is_unwritten[id] = true, true
  bytes = bytes + #added
end

for i = 1, #ARGV, 5 do
  if bytes >= most then break end
  local id, token, writer, offset, text = unpack(ARGV, i, i + 4)
  local verdict = 'S'
  if tokens[(i + 4) / 5] == token then
    verdict = marks > 0 and call('SISMEMBER', cancels, id) == 1 and 'X' or 'O'
    add(id, token, string.sub(writer, 1, 1), string.sub(writer, 2), tonumber(offset), text)
  end
  verdicts[#verdicts + 1] = verdict
end
write_texts()
return {'OK', int(ms), table.concat(verdicts)}
