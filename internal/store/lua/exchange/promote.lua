-- Moving due jobs from delayed to waiting is the sweeper's work (../promote.lua). If the sweeper is late, for
-- example during an election, retries and scheduled jobs would be late too. So each exchange promotes up to 100
-- jobs that are overdue by 100 ms or more. open has already read them into queue.late.
--
-- If these jobs may belong to ordered groups, promote stops before the first two jobs with equal scores, because
-- only the sweeper's script can sort those into their order.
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

