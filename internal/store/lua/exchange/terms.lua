-- A pull worker gets its jobs through a node, but should keep them if that node dies. So its leases are made
-- durable: Redis stores their terms, which are the worker's name, the length of the lease and the attempt's
-- deadline. The sweeper's node can then take the leases over.
--
-- store_terms writes these terms to progress for the newly claimed jobs in got, in the format of report.lua. The
-- variable terms is the last part of the argument mode: see start.lua. A call without terms does not even create
-- this function.
local BYTE_BEFORE_A = 64
local store_terms = terms and function(got)
  -- Define here: timeout_of
  local default_ms, late_ms, order, rest = match(terms, '^(%d+) (%d+) (%S+)(.*)$')
  local workers, writes = {}, {}
  for worker in string.gmatch(rest, '%S+') do workers[#workers + 1] = worker end
  local last_worker, last_timeout, behind_fence
  for i = 1, math.min(got.count, #order) do
    local worker = workers[string.byte(order, i) - BYTE_BEFORE_A]
    local timeout = timeout_of(got.jobs[2 * i]) or default_ms
    if worker ~= last_worker or timeout ~= last_timeout then
      last_worker, last_timeout = worker, timeout
      behind_fence = ' ' .. session .. ' ' .. int(ms) .. worker .. ';' .. int(ms + timeout + late_ms) .. ' '
    end
    writes[2 * i - 1] = got.jobs[2 * i - 1]
    writes[2 * i] = serial_text(got.fence - got.count + i, behind_fence)
  end
  many('HSET', progress, writes)
end

