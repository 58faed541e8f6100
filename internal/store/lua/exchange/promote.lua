-- promote makes jobs wait that are overdue by 100 ms, in case the sweeper is late.
local function promote(queue)
  if #queue.late == 0 then return end
  promote_due(queue.late, queue.entry)
  write_moves()
  queue.ranked = true
  counts.promoted = #queue.late / 2
end

