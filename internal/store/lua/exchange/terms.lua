-- store_terms makes the leases of new claims durable. It writes to progress what report.lua would.
-- Calls without terms do not create this function.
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

