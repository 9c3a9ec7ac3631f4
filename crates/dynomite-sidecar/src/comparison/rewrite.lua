-- Writes the key again as it is. The followers repeat the effects, and so get the leader's value.
local dump = redis.call('DUMP', KEYS[1])
if dump then
  -- RESTORE adds the current time to the rounded TTL, and loses the key if that overflows.
  local left = math.min(redis.call('PTTL', KEYS[1]), 2 ^ 63 - 2 ^ 43)
  -- For RESTORE, 0 means that the key never expires. Lua would write a large TTL with an exponent.
  local ttl = string.format('%.0f', left < 0 and 0 or math.max(left, 1))
  redis.call('RESTORE', KEYS[1], ttl, dump, 'REPLACE')
else
  -- The deletion of a missing key has no effect to repeat.
  redis.call('SET', KEYS[1], '')
  redis.call('DEL', KEYS[1])
end
return 1
