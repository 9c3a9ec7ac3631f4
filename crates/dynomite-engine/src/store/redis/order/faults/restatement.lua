-- Writes data again as it is. ARGV has groups of: function, key, number of fields, fields.
local call, restate = redis.call, {}
local function is_hash(key) return call('TYPE', key).ok == 'hash' end
-- Lua's numbers would round the most distant times up to an invalid time.
local function digits(time) return string.format('%.0f', math.min(time, 2 ^ 63 - 1024)) end

-- The later groups are in this database.
function restate.database(number) call('SELECT', number) end

function restate.fields(key, field)
  local value = call('HGET', key, field)
  if not value then return end
  local time = call('HPEXPIRETIME', key, 'FIELDS', 1, field)[1]
  call('HSET', key, field, value)
  if time > 0 then call('HPEXPIREAT', key, digits(time), 'FIELDS', 1, field) end
end

function restate.counters(key, field)
  if call('HSTRLEN', key, field) <= 20 and (call('HGET', key, field) or ''):find('^-?%d+$') then
    restate.fields(key, field)
  end
end

function restate.expired_fields(key, field)
  -- `HSETEX` has no effect for a missing field, but fails for a key with the name `fields`.
  if call('HEXISTS', key, field) == 0 and redis.pcall('HSETEX', key, 'PXAT', 1, 'FIELDS', 1, field, '') ~= 1 then
    call('HSET', key, field, '')
    call('HDEL', key, field)
  end
end

function restate.length(key)
  local length = call('TYPE', key).ok == 'string' and call('STRLEN', key) or 0
  if length > 0 then call('SETRANGE', key, length - 1, call('GETRANGE', key, -1, -1)) end
end

function restate.lifetime(key)
  local time = call('PEXPIRETIME', key)
  if time > 0 then call('PEXPIREAT', key, digits(time)) end
end

function restate.hash(key)
  if is_hash(key) then restate.value(key) end
end

-- A small set may have had different scores before the request, and is cheap to write.
function restate.mixed_scores(key)
  local function score(rank) return call('ZRANGE', key, rank, rank, 'WITHSCORES')[2] end
  if call('TYPE', key).ok ~= 'zset' or call('ZCARD', key) <= 128 or score(0) ~= score(-1) then
    restate.value(key)
  end
end

function restate.value(key)
  if call('EXISTS', key) == 0 or is_hash(key) and call('HLEN', key) == 0 then
    -- Only the deletion of an existing key has an effect.
    call('SET', key, '')
    call('DEL', key)
  else
    -- `RESTORE` adds the current time to the rounded TTL, and loses the key if that overflows.
    local left = math.min(call('PTTL', key), 2 ^ 63 - 2 ^ 43)
    call('RESTORE', key, left < 0 and 0 or digits(math.max(left, 1)), call('DUMP', key), 'REPLACE')
  end
end

local function restate_all()
  local at = 1
  while at < #ARGV do
    local write, key, last = restate[ARGV[at]], ARGV[at + 1], at + 2 + ARGV[at + 2]
    if last == at + 2 then
      write(key)
    elseif is_hash(key) then
      for field = at + 3, last do write(key, ARGV[field]) end
    end
    at = last + 1
  end
end

-- The engine hides the keyspace events between these two messages. No replica needs the messages.
local function announce(channel)
  redis.set_repl(redis.REPL_NONE)
  call('PUBLISH', channel, 'x')
  redis.set_repl(redis.REPL_ALL)
end

announce('dynomite:correcting')
local has_succeeded, failure = pcall(restate_all)
announce('dynomite:corrected')
if not has_succeeded then error(failure) end
