-- promote makes jobs wait that are overdue by 100 ms, in case the sweeper is late.
local function promote(q)
  if #q.late == 0 then return end
  promote_due(q.late, q.entry)
  write_moves()
  q.ranked = true
  n.promoted = #q.late / 2
end

