-- The steps of an exchange after open, in their order.
local verdicts, stopped_ids = settle(q)
if results then output(q) end
if lines then keep_attempts(q.last_attempts) end
promote(q)
if not q.grouped then
  local got = claim(q, k)
  -- Postponed suspects return to the head of the queue, so they could hide the other jobs for ever.
  if got.count == 0 and next(suspects) then got = claim(q, k, true) end
  return reply(q, verdicts, got)
end
