-- The hash output has the text that the newest attempt of each job has written: see outputtext.go.
local BLOCK_SIZE = 1000

-- text_of returns what the field of a job says of its text, or nothing. The bytes from cut_from
-- up to cut_to are missing. is_deleted says that trimoutput.lua has deleted all bytes to make room.
local function text_of(id)
  local value = call('HGET', output, id) or ''
  local enqueued, token, size, cut_from, cut_to, writer, mark = match(value, '^(%d+) (%d+ %S+) (%d+) (%d+) (%d+) (%a) ?(%a?)')
  return enqueued and {
    enqueued = enqueued, token = token, writer = writer, value = value, is_deleted = mark == 'r',
    size = size + 0, cut_from = cut_from + 0, cut_to = cut_to + 0,
  }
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
  plan(new_place, 'HSET', output, id, table.concat({text.enqueued, text.token, int(text.size), '0', int(text.size), text.writer, 'r'}, ' '))
  return #fields
end

-- list_text plans to give a job a score in the sorted set texts: see trimoutput.lua.
local function list_text(id, score) plan(new_place, 'ZADD', texts, int(score), id) end
