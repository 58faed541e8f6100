-- search: which of some jobs have a text in their payload and pairs in their metadata; reads only
-- KEYS  1 jobs HASH
-- ARGV  1 text (or '')  2 marks (of the pairs, between spaces)  3 budget (bytes)  4 escape (how the JSON escapes begin that
--       can hide the text)  5 second  6 third (other spellings of the text, or '')  then per job: id
-- REPLY OK ms read (how many jobs, from the first on) hits (their numbers, from 0) undecided (number body ...)
-- AGAIN the same
-- WHY   The size of a body is known only after it was read. The body that exceeds the budget ends the step, and
--       the caller searches it: 1 MB can take 11 ms here. A mark may also stand in a group or a key, so the caller checks the pairs again.
--       The caller also searches the payloads with escapes, so that Redis does not have to decode them.
local text, budget, find = ARGV[1], tonumber(ARGV[3]), string.find
local marks, hits, undecided, count = {}, {}, {}, 0
for mark in string.gmatch(ARGV[2], '[^ ]+') do marks[#marks + 1] = mark end

for i = 7, #ARGV do
  local body = call('HGET', jobs, ARGV[i]) or ''
  local header_end = find(body, '\n', 1, true)
  local found = header_end
  count, budget = count + 1, budget - #body
  for j = 1, #marks do found = found and find(string.sub(body, 1, header_end), marks[j], 1, true) end
  if found and text ~= '' then
    found = budget >= 0 and find(body, text, header_end + 1, true)
    if not found and budget >= 0 and ARGV[5] ~= '' then found = find(body, ARGV[5], header_end + 1, true) end
    if not found and budget >= 0 and ARGV[6] ~= '' then found = find(body, ARGV[6], header_end + 1, true) end
    if not found and (budget < 0 or find(body, ARGV[4], header_end + 1, true)) then
      undecided[#undecided + 1] = count - 1
      undecided[#undecided + 1] = body
    end
  end
  if found then hits[#hits + 1] = count - 1 end
  if budget <= 0 then break end
end
return {'OK', int(ms), count, hits, undecided}
