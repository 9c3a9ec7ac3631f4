-- The id of the last entry of each stream in KEYS.
local ids = {}
for i, k in ipairs(KEYS) do
  local e = redis.pcall('XREVRANGE', k, '+', '-', 'COUNT', 1)
  if e.err then return e end
  ids[i] = e[1] and e[1][1] or '0-0'
end
return ids
