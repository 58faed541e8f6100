-- flowread: returns jobs of a flow
-- KEYS  1 record HASH  2 entries HASH  3 errors HASH
-- ARGV  one per item: the number of a job
-- REPLY OK ms revision values (entry error ... of the first jobs; '' for what is missing)
-- AGAIN the same: it only reads
-- WHY   It stops after 1 MiB, which no command can do.
local any_failed = call('HLEN', errors) > 0
local values, bytes = {}, 0
for i = 1, #ARGV do
  if bytes >= most then break end
  local value = call('HGET', entries, ARGV[i]) or ''
  values[2 * i - 1] = value
  values[2 * i] = any_failed and call('HGET', errors, ARGV[i]) or ''
  bytes = bytes + #value
end
return {'OK', int(ms), call('HGET', record, 'revision') or '', values}
