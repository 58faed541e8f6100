-- definition: gives active jobs the options that their worker defines
-- KEYS  1 jobs HASH  2 waiting ZSET  3 active HASH
-- ARGV  then 4 per job: id, token, max attempts, the options to add to its header
-- REPLY OK ms verdicts: O stored, S stale
-- AGAIN A repeat gives the same verdicts, and adds the options only once.
-- WHY   A worker can define options for a kind, such as a timeout of two hours, which the producer of a job does not
--       know. The sweeper and other nodes read a job's options from its header when they recover the job or apply its
--       result. So the node writes the defined options into the header before the handler starts.
--
--       The body grows by only a few bytes, so the script also works on a full Redis.
check_keys('HLEN', jobs, active)
local verdicts, bodies = {}, {}
for i = 1, #ARGV, 4 do
  local id = ARGV[i]
  local body = call('HGET', active, id) == ARGV[i + 1] and call('HGET', jobs, id)
  local new_body = body and with_definition(body, ARGV[i + 2], ARGV[i + 3])
  if new_body then append(bodies, id, new_body) end
  verdicts[#verdicts + 1] = new_body and 'O' or 'S'
end

call('ZREM', waiting, '') -- opener
many('HSET', jobs, bodies)
return {'OK', int(ms), table.concat(verdicts)}
