-- promote makes jobs wait that are overdue by 100 ms, in case the sweeper is late. If they may have
-- an order, it stops at equal scores: only the sweeper can sort these.
local function promote(queue)
  if #queue.late == 0 then return end
  local horizon = queue.grouped and match(call('HGET', meta, 'ordered') or '', '%d+$') -- see may_be_numbered
  if horizon and tonumber(queue.first) < horizon + 1 then
    local late, last = queue.late, 0
    while last < math.min(#late, 198) and late[last + 2] ~= late[last + 4] do last = last + 2 end
    queue.late = {unpack(late, 1, last)}
  end
  promote_due(queue.late, queue.entry)
  write_moves()
  queue.ranked = true
  counts.promoted = #queue.late / 2
end

