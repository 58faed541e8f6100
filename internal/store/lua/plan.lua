-- Redis does not roll a script back, so a script must finish all its checks before its first write. The functions
-- of transitions.lua therefore only plan their writes, with the functions of this file. The script then calls
-- write_moves, which sends the writes in four steps: transitions.lua defines these steps and the table planned.
--
-- Planning also saves commands. If 100 jobs are delayed in one call, their writes become a single ZADD.

-- defer adds a write to a step. A write is a function, or a table with the arguments for the function many.
local function defer(step, write)
  local writes = planned[step]
  if writes then
    writes[#writes + 1] = write
  else
    planned[step] = {write}
  end
end

-- plan_all adds a command with a list of arguments to a step.
local function plan_all(step, command, key, args)
  if #args == 0 then return end
  defer(step, {command, key, args})
end

-- plan adds one or two arguments to the command that a step has for a key, so that many jobs share one command. The
-- first call for a step and a key chooses that command.
local function plan(step, command, key, first, second)
  local args = planned[step] and planned[step][key]
  if args then
    local length = #args
    args[length + 1] = first
    args[length + 2] = second
  else
    args = {first, second}
    plan_all(step, command, key, args)
    planned[step][key] = args
  end
end

-- write_moves sends what was planned since its last call.
local function write_moves()
  for step = new_place, announcements do
    local writes = planned[step]
    if writes then
      planned[step] = false
      for i = 1, #writes do
        local write = writes[i]
        if type(write) == 'function' then write() else many(unpack(write)) end
      end
    end
  end
end
