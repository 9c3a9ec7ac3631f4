-- Copies each key to a scratch name and deletes the copy. Returns 1 if it has copied all keys.
-- A script runs alone, so no client sees a copy.
--
-- ARGV has the prefix of the scratch names, and the limits for a key's bytes, a key's elements and all bytes.
local total = 0
for _, key in ipairs(KEYS) do
  local facts, bytes, elements, is_string = redis.pcall('KMETADATA', key), 0, 0, false
  for at = 1, #facts, 2 do
    if facts[at] == 'size' then elements = facts[at + 1] end
    if facts[at + 1] == 'MBbloom--' then bytes = redis.call('BF.INFO', key, 'SIZE') end
    if facts[at + 1] == 'string' then bytes, is_string = redis.call('STRLEN', key), true end
  end
  if bytes == 0 then bytes = tonumber(redis.pcall('DISK', 'USAGE', key)) or 0 end
  total = total + bytes
  if not is_string and bytes > tonumber(ARGV[2]) or elements > tonumber(ARGV[3]) or total > tonumber(ARGV[4]) then return 0 end
end
for _, key in ipairs(KEYS) do
  if redis.call('EXISTS', key) == 1 then
    local copied = redis.pcall('COPY', key, ARGV[1] .. key, 'REPLACE')
    redis.call('DEL', ARGV[1] .. key)
    if copied ~= 1 and redis.call('EXISTS', key) == 1 then return 0 end
  end
end
return 1
