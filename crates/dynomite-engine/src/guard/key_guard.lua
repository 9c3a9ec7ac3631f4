-- Replaces `redis` by a table that refuses keys which may be on other nodes. `R` is the former table.

-- The hashed parts of the declared keys. HASHED returns the part of key `k` that places it.
local own = {}
local function hashed(k) HASHED end
for _, k in ipairs(KEYS) do own[hashed(k)] = true end

-- The error for a call that reaches keys without naming them, or leaves its database.
local function objection(c, ...)
  if (' TS.MGET TS.MRANGE TS.MREVRANGE TS.QUERYINDEX '):find(' ' .. c .. ' ', 1, true) then
    return 'Dynomite: ' .. c .. ' needs all keys on one node: run EVAL in one of the databases 1 to 15'
  end
  if not (' KEYS SCAN DBSIZE RANDOMKEY FLUSHDB FLUSHALL SWAPDB SORT SORT_RO SELECT MOVE COPY INFO ')
    :find(' ' .. c .. ' ', 1, true) then return end
  local a = {...}
  for i = 1, #a do a[i] = tostring(a[i]) end

  -- Whether the literal start of pattern `p` has the whole hash tag of a declared key. All its matches
  -- are then on this node.
  local function bound(p, wild)
    p = p:match('^[^' .. wild .. ']*')
    local h = hashed(p)
    return h ~= p and own[h]
  end

  if c == 'SORT' or c == 'SORT_RO' then
    for i = 3, #a - 1 do
      local w = a[i]:upper()
      -- SORT has only the wildcard `*`.
      if (w == 'BY' or w == 'GET') and a[i + 1]:find('*', 1, true) and not bound(a[i + 1], '*') then
        return 'Dynomite: BY and GET of SORT name keys that may be on other nodes: ' ..
          'begin each pattern with the hash tag of a key in KEYS'
      end
    end
  elseif c == 'INFO' and not table.concat(a, ' '):upper():find('KEYSPACE', 1, true) then
    return
  elseif c == 'SELECT' or c == 'MOVE' or c == 'COPY' then
    local target = c == 'MOVE' or c == 'SELECT' and a[2]
    for i = 4, #a - 1 do target = a[i]:upper():match('^%Z*') == 'DB' and a[i + 1] or target end
    return target and not (target == '0' and IS_IN_ZERO) and
      'DB index is out of range: with several nodes in a rack, this script must stay in its database; ' ..
      'remove ' .. c .. ' from the script'
  else
    local p = c == 'KEYS' and a[2]
    if c == 'SCAN' then
      -- The last MATCH counts.
      for i = 3, #a - 1, 2 do
        if a[i]:upper() == 'MATCH' then p = a[i + 1] end
      end
    end
    if not (p and bound(p, '*?[\\')) then
      return 'Dynomite: ' .. c .. ' in a script reaches one node of the ring only: send it outside the script' ..
        (p and ', or begin its pattern with the hash tag of a key in KEYS' or '')
    end
  end
end

-- Modules declare only the first key of these. Each has a command of the store with its keys in the same places.
local alike = {['JSON.MGET'] = 'BLPOP', ['CMS.MERGE'] = 'ZUNIONSTORE', ['TDIGEST.MERGE'] = 'ZUNIONSTORE'}

local function checked(call, fail)
  return function(...)
    local c = tostring((...)):upper():match('^%Z*')
    local why = objection(c, ...)
    if why then return fail(why) end
    for _, name in ipairs({(...), alike[c]}) do
      for _, k in ipairs(R.pcall('COMMAND', 'GETKEYS', name, select(2, ...))) do
        if not own[hashed(k)] then
          return fail('Dynomite: Script attempted to access the undeclared key ' .. string.format('%q', k:sub(1, 64)) ..
            ', which may be on another node: pass it in KEYS, give it the hash tag of a key in KEYS, ' ..
            'or run EVAL in one of the databases 1 to 15')
        end
      end
    end
    return call(...)
  end
end

-- The outer table is empty, so `redis.call = nil` uncovers nothing.
redis = setmetatable({}, {__index = setmetatable({
  call = checked(R.call, function(m) error(m, 0) end),
  pcall = checked(R.pcall, function(m) return {err = 'ERR ' .. m} end)
}, {__index = R})})
server = redis
