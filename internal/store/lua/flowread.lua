-- flowread: returns the stored entries (payload or result) and the errors of some jobs of a flow
-- KEYS  1 record HASH  2 entries HASH  3 errors HASH
-- ARGV  one per item: the number of a job
-- REPLY OK ms revision (of the flow's record) values (entry error ... for the first jobs; '' for what is missing)
-- AGAIN The script only reads, so a repeat is harmless.
-- WHY   A flow keeps the payloads and results of its jobs in one hash, and each of them can be large. HMGET would read
--       all that it is asked for, and Redis serves nobody else meanwhile. This script stops after 1 MiB, and the caller
--       asks again for the rest.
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
