-- Describes the key ARGV[1] without its value. It follows the script that defines digest and expiry.
if ARGV[2] ~= '0' then
  redis.call('SELECT', ARGV[2])
end
local key = ARGV[1]
local kind = redis.call('TYPE', key).ok

-- Kvrocks has further types that can be read whole.
local function whole_value()
  if kind == 'bitmap' and tonumber(redis.call('KMETADATA', key)[2]) <= BYTES then
    return redis.call('GET', key)
  elseif kind == 'ReJSON-RL' and redis.call('JSON.DEBUG', 'MEMORY', key)[1] <= BYTES then
    return redis.call('JSON.GET', key)
  end
end

local is_read, value = pcall(whole_value)
return cjson.encode({
  kind = kind,
  bytes = redis.call('MEMORY', 'USAGE', key) or 0,
  digest = is_read and value and kind .. ':' .. redis.sha1hex(value) or digest(key),
  -- cjson writes larger numbers with an exponent.
  expiresAtMillis = expiry(key) >= 0 and math.min(expiry(key), 9e13) or nil,
})
