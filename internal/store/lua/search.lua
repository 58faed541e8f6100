-- search: returns which of the given jobs have a text in their payload and certain pairs in their metadata; reads only
-- KEYS  1 jobs HASH
-- ARGV  1 text (or '')  2 marks (the pairs as a header stores them, separated by spaces)  3 budget (bytes to read)
--       4 escape (the beginning of the JSON escapes that can hide the text)
--       5 second  6 third (other spellings of the text, or '')  then per job: id
-- REPLY OK ms read (how many of the first jobs were read) hits (their indices, from 0)
--       undecided (index body ..., for the jobs that the caller must search itself)
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   An operator searches a queue for jobs, for example by an order number. The script searches inside Redis, so
--       that most payloads need not be transferred. But Redis serves nobody else meanwhile, and searching 1 MB can take
--       11 ms. So the script leaves three things to the caller:
--       - The body that exceeds the budget ends the call, and is returned as undecided. Its size is known only after it
--         was read.
--       - A payload with escapes that can hide the text is returned too, so that Redis need not decode JSON.
--       - A mark can also occur in the name of a group or a key, so the caller compares the metadata of each hit again.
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
