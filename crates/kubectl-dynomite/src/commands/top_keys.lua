-- Measures one page of keys from the cursor ARGV[1]. A small page keeps the store free for clients.
if ARGV[2] ~= '0' then
  redis.call('SELECT', ARGV[2])
end
local page = redis.call('SCAN', ARGV[1], 'COUNT', 500)
-- Only an LFU policy counts uses. A refused call would add to the store's count of errors.
local counts_uses = string.find(redis.call('INFO', 'memory'), 'maxmemory_policy:%a+%-lfu')
local keys = {}
for i, key in ipairs(page[2]) do
  keys[i] = {
    key = string.sub(key, 1, 200),
    bytes = redis.call('MEMORY', 'USAGE', key) or 0,
    frequency = counts_uses and redis.call('OBJECT', 'FREQ', key) or nil,
  }
end
-- cjson would write an empty list as an object.
return cjson.encode({ cursor = page[1], keys = keys[1] and keys })
