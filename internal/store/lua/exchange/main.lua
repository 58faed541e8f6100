-- The steps of an exchange after open, in their order.
local verdicts, stopped_ids
if settle_alike then verdicts, stopped_ids = settle_alike(queue) end
if not verdicts then verdicts, stopped_ids = settle(queue) end
if results then store_output(queue) end
if queue.has_texts then -- a job that is deleted at its end takes its text along
  -- Define here: text_of, blocks_of, fields_of, erase_text
  for _, job in ipairs(queue.settled) do
    local id, state, kept_until = job[1], job[3], job[4]
    if (state == 'completed' or state == 'cancelled') and not kept_until then erase_text(id) end
  end
  write_moves()
end
if lines then keep_attempts(queue.last_attempts) end
promote(queue)
if not queue.grouped then
  local got = claim(queue, wanted)
  -- Postponed suspects return to the head of the queue, so they could hide the other jobs for ever.
  if got.count == 0 and next(suspects) then got = claim(queue, wanted, true) end
  return reply(queue, verdicts, got)
end

-- Own function: Lua allows 200 local variables in a function, so WithPrelude puts the rest into another one.
