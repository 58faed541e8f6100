-- memory_info returns a function that reads a field of INFO memory. All are 0 if the server refuses INFO.
local function memory_info()
  local optional = redis.pcall
  local info = optional('INFO', 'memory')
  return function(name) return tonumber(type(info) == 'string' and match(info, '\n' .. name .. '%p(%d+)') or 0) end
end
