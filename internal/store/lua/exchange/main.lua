-- The steps of an exchange run here; the earlier files have only opened the queue and defined them. In their order:
--
--   - settle applies the results that the node reports.
--   - store_output and keep_attempts store what these attempts leave behind, such as results and log lines.
--   - promote moves overdue delayed jobs to waiting, in case the sweeper is late.
--   - claim takes new jobs for the node, and reply builds the answer.
--
-- A queue with groups does not claim here. It continues with the files in groups/, whose steps are at the end of
-- groups/store.lua.
local verdicts, stopped_ids
if settle_alike then verdicts, stopped_ids = settle_alike(queue) end
if not verdicts then verdicts, stopped_ids = settle(queue) end
if results then store_output(queue) end
if queue.has_texts then
  -- Define here: text_of, value_of_text, blocks_of, fields_of, erase_text
  for _, job in ipairs(queue.settled) do
    local id, token, state, kept_until, verb = job[1], job[2], job[3], job[4], job[6]
    local has_ended = state == 'completed' or state == 'cancelled'
    if has_ended and not kept_until then erase_text(id) end -- a job that is deleted at its end loses its output too
    -- A job that waits for a signal or yields will resume from its saved values, so its next attempt appends to
    -- this output. The output of any other job starts over.
    local has_paused = verb == VERB_SNOOZE or verb == VERB_RELEASE
    local text = has_paused and not has_ended and text_of(id)
    if text and text.token == token and call('HEXISTS', meta, 'saves') == 1 and call('HEXISTS', saved, id) == 1 then
      text.goes_on = true
      call('HSET', output, id, value_of_text(text))
    end
  end
  write_moves()
end
if lines then keep_attempts(queue.last_attempts) end
promote(queue)
if not queue.grouped then
  local got = claim(queue, wanted)
  -- Postponed suspects return to the front of the queue, so they could hide the other jobs for ever. If the claim
  -- has found only suspects, a second claim looks further back.
  if got.count == 0 and next(suspects) then got = claim(queue, wanted, true) end
  return reply(queue, verdicts, got)
end

-- Own function: Lua allows 200 local variables in a function, so WithPrelude puts the rest into another one.
