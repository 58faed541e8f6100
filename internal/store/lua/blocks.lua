-- The hash output stores the text that each job has written, in blocks of 1,000 bytes, so that an append need not
-- rewrite the whole text. One more field for each job describes its text. Scripts that write, read or delete output
-- share the functions below. outputtext.go describes the format.
local BLOCK_SIZE = 1000

-- text_of returns what the field of a job says of its text, or nothing. The bytes from cut_from
-- up to cut_to are missing. is_deleted says that trimoutput.lua has deleted all bytes to make room.
-- token belongs to the attempt that wrote last, whose own text begins at the offset base. first_fence belongs to
-- the attempt that began the text. goes_on says that the next attempt which writes must append to this text.
local function text_of(id)
  local value = call('HGET', output, id) or ''
  local enqueued, fence, owner, size, cut_from, cut_to, writer, marks, first_fence, base =
    match(value, '^(%d+) (%d+) (%S+) (%d+) (%d+) (%d+) (%a) ?(%a*) ?(%d*) ?(%d*)')
  if not enqueued then return end
  if base == '' then
    first_fence, base = fence, 0
  else
    owner = string.sub(owner, 1, -2) -- without the + of value_of_text
  end
  return {
    enqueued = enqueued, token = fence .. ' ' .. owner, writer = writer, value = value,
    is_deleted = match(marks, 'r') ~= nil, goes_on = match(marks, 'w') ~= nil, first_fence = first_fence, base = base + 0,
    size = size + 0, cut_from = cut_from + 0, cut_to = cut_to + 0,
  }
end

-- value_of_text is the reverse of text_of. The token of a continued text gets a +, so that a node of release 1.9,
-- which knows nothing of base, begins a new text instead of writing at a wrong offset.
local function value_of_text(text)
  local token = text.base > 0 and text.token .. '+' or text.token
  local cut = text.cut_to == 0 and '0 0' or int(text.cut_from) .. ' ' .. int(text.cut_to)
  local value = text.enqueued .. ' ' .. token .. ' ' .. int(text.size) .. ' ' .. cut .. ' ' .. text.writer
  local marks = (text.is_deleted and 'r' or '') .. (text.goes_on and 'w' or '')
  if marks ~= '' then value = value .. ' ' .. marks end
  if text.base > 0 then value = value .. ' ' .. text.first_fence .. ' ' .. int(text.base) end
  return value
end

-- blocks_of returns the numbers of the blocks that a text has.
local function blocks_of(text)
  local numbers, before_cut = {}, math.ceil(text.cut_from / BLOCK_SIZE)
  for n = 0, before_cut - 1 do numbers[n + 1] = n end
  if text.size == text.cut_to then return numbers end
  for n = math.max(before_cut, floor(text.cut_to / BLOCK_SIZE)), floor((text.size - 1) / BLOCK_SIZE) do
    numbers[#numbers + 1] = n
  end
  return numbers
end

-- fields_of returns all fields of the text of a job.
local function fields_of(id, text)
  local fields = blocks_of(text)
  for i = 1, #fields do fields[i] = id .. ' ' .. int(fields[i]) end
  fields[#fields + 1] = id
  return fields
end

-- erase_text plans to delete the text of a job. One call deletes about 5,000 fields at most, and
-- leaves further texts to trim.lua.
local MOST_ERASED_FIELDS = 5000
local erasable_fields
local function erase_text(id)
  erasable_fields = erasable_fields or call('HLEN', output) > 0 and MOST_ERASED_FIELDS or 0
  local text = erasable_fields > 0 and text_of(id)
  if not text then return end
  local fields = fields_of(id, text)
  erasable_fields = erasable_fields - #fields
  plan_all(old_data, 'HDEL', output, fields)
end

-- delete_for_room deletes the blocks of a text, and returns how many there were. The field of the job stays, and says
-- that all bytes are missing and why.
local function delete_for_room(id, text)
  local fields = fields_of(id, text)
  fields[#fields] = nil
  plan_all(old_data, 'HDEL', output, fields)
  text.cut_from, text.cut_to, text.is_deleted = 0, text.size, true
  plan(new_place, 'HSET', output, id, value_of_text(text))
  return #fields
end

-- list_text plans to give a job a score in the sorted set texts, which tells trimoutput.lua when to look at the
-- job's output again.
local function list_text(id, score) plan(new_place, 'ZADD', texts, int(score), id) end
