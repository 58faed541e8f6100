-- oneattempt: gives active jobs one attempt
-- KEYS  1 jobs HASH  2 waiting ZSET  3 active HASH
-- ARGV  then 2 per job: id, token
-- REPLY OK ms verdicts: O stored, S stale
-- AGAIN the same
-- WHY   Whoever recovers or settles a job reads its attempts in the header. So the header changes before the handler starts.
--       The body does not grow, and this works on a full Redis.
check_keys('HLEN', jobs, active)
local verdicts, bodies = {}, {}
for i = 1, #ARGV, 2 do
  local id = ARGV[i]
  local body = call('HGET', active, id) == ARGV[i + 1] and call('HGET', jobs, id)
  local new_body = body and with_one_attempt(body)
  if new_body then append(bodies, id, new_body) end
  verdicts[#verdicts + 1] = new_body and 'O' or 'S'
end

call('ZREM', waiting, '') -- opener
many('HSET', jobs, bodies)
return {'OK', int(ms), table.concat(verdicts)}
