-- flowlook: says what has become of jobs of a flow
-- KEYS  1 jobs HASH  2 tries HASH  3 dead ZSET  4 completed ZSET  5 cancelled ZSET  6 results HASH  7 lines HASH
--       8 adds HASH  9 meta HASH  10 log LIST  11 waiting ZSET
-- ARGV  1 round  2 cancel (1: the flow has the cancel mark)  then 2 per job: id redo (1: it failed in an earlier round)
-- REPLY OK ms outcomes details. One letter for each of the first jobs: M missing, O open, C completed, D dead,
--       K cancelled, R removed, N completed by an older node, G its result is gone (see flowdrop). details has the
--       result and the value of adds for each C, and the value of tries for each D and K
-- AGAIN a deleted job is missing, and a reserved id is removed
-- WHY   A retry must run a failed job under its id, so the old one is deleted here. A cancel reserves each missing id:
--       a sweeper that has not seen the mark may still send that job.
local round, cancelling = tonumber(ARGV[1]), ARGV[2] == '1'
check_keys('HLEN', jobs, tries, results, lines, adds)
check_keys('ZCARD', dead, completed, cancelled)
local entry = opened(call('HGET', meta, 'log'))
local states = {[dead] = 'dead', [completed] = 'completed', [cancelled] = 'cancelled'}

-- own returns a value of results or adds without its first word, unless an earlier job of the same id has left it.
-- Its second result is true for the mark of flowdrop.
local function own(hash, id, body)
  local value = call('HGET', hash, id)
  local prefix = (match(body, '^%d+ %S+ %d+ %d (%d+)') or '') .. ' '
  if value and string.sub(value, 1, #prefix) == prefix then return string.sub(value, #prefix + 1) end
  return nil, value == string.sub(prefix, 1, -2) .. '-'
end

-- outcome returns the letter and the details of a job that has ended.
local function outcome(id, place, body)
  if place ~= dead and placeholder(body) then return 'R' end
  if place ~= completed then return place == dead and 'D' or 'K', call('HGET', tries, id) or '' end
  local result, dropped = own(results, id, body)
  if dropped then return 'G' end
  local plain = match(options(body), ' f%d+/[^/]*///')
  local added = plain and '' or own(adds, id, body)
  if not added then return 'N' end
  return 'C', result or '', added
end

local bytes = 0
local function look(id, redo)
  if call('HEXISTS', jobs, id) == 0 then return 'M' end
  local place = call('ZSCORE', completed, id) and completed or call('ZSCORE', dead, id) and dead
    or call('ZSCORE', cancelled, id) and cancelled
  if not place then return 'O' end
  local body = call('HGET', jobs, id)
  bytes = bytes + #body
  local letter, first, second = outcome(id, place, body)
  if letter == 'C' or not redo or tonumber(match(options(body), ' f(%d+)/') or 0) >= round then return letter, first, second end
  forget_failed(id, place)
  if entry then note(entry, 'redo', id, states[place]) end
  return 'M'
end

local letters, details, missing = {}, {}, {}
for i = 3, #ARGV, 2 do
  if bytes >= most then break end
  local letter, first, second = look(ARGV[i], ARGV[i + 1] == '1')
  if letter == 'M' and cancelling then
    missing[#missing + 1] = ARGV[i]
    letter = 'R'
  end
  letters[#letters + 1] = letter
  details[#details + 1] = first
  details[#details + 1] = second
  bytes = bytes + #(first or '') + #(second or '')
end

call('ZREM', waiting, '') -- opener
write_moves()
for _, id in ipairs(missing) do
  local reserved_until = reserve(id, '1 - 1 5 ' .. int(ms) .. ' c f' .. ARGV[1] .. '/-///-')
  if entry then note(entry, 'reserve', id, int(reserved_until)) end
end
write_moves()
tell(entry, 'flowlook', '-', '0')
return {'OK', int(ms), table.concat(letters), details}
