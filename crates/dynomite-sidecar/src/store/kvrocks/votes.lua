-- Returns the time, and digest and expiry for as many of the keys as fit into one short call.
-- Replicas have equal records, so a digest may depend on the order of elements and on versions.
local BYTES, ELEMENTS, GROWTH = 1048576, 4096, 8
local work = 0

local function flatten(reply, parts)
  if type(reply) == 'table' then
    for _, element in ipairs(reply) do
      flatten(element, parts)
    end
  else
    local text = type(reply) == 'number' and string.format('%.17g', reply) or tostring(reply)
    parts.bytes = parts.bytes + #text
    parts[#parts + 1] = #text > 64 and redis.sha1hex(text) or #text .. ':' .. text
  end
  return parts
end

-- Each reader returns the first `n` elements, or all that the store tells without a write.
local readers = {
  string = function(key) return { redis.call('STRLEN', key), redis.call('GETRANGE', key, 0, BYTES) } end,
  hash = function(key, n) return redis.call('HRANGEBYLEX', key, '-', '+', 'LIMIT', 0, n) end,
  list = function(key, n) return redis.call('LRANGE', key, 0, n - 1) end,
  set = function(key, n) return redis.call('SSCAN', key, 0, 'COUNT', n)[2] end,
  zset = function(key, n) return redis.call('ZRANGE', key, 0, n - 1, 'WITHSCORES') end,
  sortedint = function(key, n) return redis.call('SIRANGE', key, 0, n) end,
  stream = function(key, n)
    return { redis.call('XRANGE', key, '-', '+', 'COUNT', n), redis.call('XINFO', 'GROUPS', key) }
  end,
  bitmap = function(key) return { redis.call('BITCOUNT', key, 0, BYTES), redis.call('BITPOS', key, 1, 0, BYTES) } end,
  hyperloglog = function(key) return redis.call('PFCOUNT', key) end,
  ['ReJSON-RL'] = function(key)
    local bytes = redis.call('JSON.DEBUG', 'MEMORY', key)[1]
    return bytes > BYTES and bytes or redis.call('JSON.GET', key)
  end,
  ['MBbloom--'] = function(key) return redis.call('BF.INFO', key) end,
  ['TDIS-TYPE'] = function(key) return redis.call('TDIGEST.INFO', key) end,
}

local function digest(key)
  local kind = redis.call('TYPE', key).ok
  if kind == 'none' then
    return '', -1
  end
  -- The sizes of the elements are unknown, so a longer read follows only a small result.
  local reader, n, parts = readers[kind], 1, nil
  repeat
    n = n * GROWTH
    parts = flatten(reader and reader(key, n), { bytes = 0 })
    work = work + #parts + parts.bytes / 128
  until #parts < n or n >= ELEMENTS or parts.bytes * GROWTH > BYTES
  -- The record of the key has its number of elements, and the version that they belong to.
  flatten(redis.call('KMETADATA', key), parts)
  return kind .. ':' .. redis.sha1hex(table.concat(parts)), redis.call('PEXPIRETIME', key)
end

local found = { redis.call('TIME')[1] }
for _, key in ipairs(KEYS) do
  -- A damaged table fails each time. A key that changes its type meanwhile fails only once.
  local is_read, is, expiry = pcall(digest, key)
  found[#found + 1] = is_read and is or 'unreadable'
  found[#found + 1] = expiry or -1
  work = work + 256
  if work > 8192 then
    break
  end
end
return found
