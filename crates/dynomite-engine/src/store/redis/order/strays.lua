-- Strays: ARGV has `count` or `move`, the last database to look at, and the names of the engine's keys.
-- The first name is that of the applied position. Returns the number of strays that it has left.
local call, own, last, left = redis.call, {unpack(ARGV, 3)}, tonumber(ARGV[2]), 0
if redis.pcall('SELECT', 17).err then return 0 end

local function here_only(...)
  redis.set_repl(redis.REPL_NONE)
  local answer = call(...)
  redis.set_repl(redis.REPL_ALL)
  return answer
end

-- Each replica keeps its own applied position. The leader may have none, and a missing key's `MOVE` has no effect.
local function swap(from, to, kept)
  call('SWAPDB', from, to)
  for _, key in ipairs(kept) do
    call('SELECT', to)
    local is_missing = here_only('SETNX', key, '') == 1
    call('MOVE', key, from)
    call('SELECT', from)
    if is_missing then here_only('DEL', key) end
  end
end

-- Of two keys with one name, the key that clients have seen stays.
local function merge(from, to, kept)
  local is_kept = {}
  for _, key in ipairs(kept) do is_kept[key] = true end
  call('SELECT', from)
  for _, key in ipairs(call('KEYS', '*')) do
    if not is_kept[key] and call('MOVE', key, to) == 0 then call('UNLINK', key) end
  end
end

-- A ledger shows that the ring has had local writes, so database 2 may have old overlays.
call('SELECT', 1)
if call('EXISTS', unpack(own, 2)) > 0 then last = 1 end

for from = 1, last do
  local to, kept = from + 15, from == 1 and own or {}
  call('SELECT', from)
  local strays = call('DBSIZE') - (from == 1 and call('EXISTS', unpack(own)) or 0)
  call('SELECT', to)
  if strays == 0 or ARGV[1] == 'count' then
    left = left + strays
  elseif call('DBSIZE') == 0 then
    swap(from, to, kept)
  else
    merge(from, to, kept)
  end
end
return left
