-- Some scripts do less when Redis is short of memory: they store less output, or delete old data earlier. They read
-- the use of memory themselves, because on a Redis Cluster only the master that runs the script matters.
--
-- memory_info returns a function that reads a field of INFO memory. All fields are 0 if the server refuses INFO.
local function memory_info()
  local optional = redis.pcall
  local info = optional('INFO', 'memory')
  return function(name) return tonumber(type(info) == 'string' and match(info, '\n' .. name .. '%p(%d+)') or 0) end
end

-- memory_used returns the share that Redis uses of maxmemory, or else of its machine's memory, and the
-- bytes of that limit. It returns nothing if the server does not tell.
local function memory_used()
  local field = memory_info()
  local room = field('maxmemory') > 0 and field('maxmemory') or field('total_system_memory')
  if room == 0 then return nil end
  return field('used_memory') / room, room
end
