-- Replaces `redis` by a table that takes the clients' numbers of databases. `R` is the former table.
--
-- The code is in database `here`, and may use `first` to `last`. `places` has the store's numbers that
-- differ. `flushes` has the databases that the code may flush, and `all`; nil allows every flush.
-- Only a ring with search has 0 as `last`. It could neither await an index nor demand a quorum inside a script.

-- A name that was harmless once costs only a lookup.
local harmless = {}

-- A store compares a word only up to its first NUL.
local function word(v) return tostring(v):upper():match('^%Z*') end

local function checked(call)
  return function(...)
    if harmless[...] then return call(...) end
    local c = word((...))
    local why = last == 0 and c:find('^_?FT%.') and 'Dynomite: search is refused in scripts: send it outside the script'
    if not why and not (' SELECT MOVE COPY SWAPDB FLUSHDB FLUSHALL '):find(' ' .. c .. ' ', 1, true) then
      harmless[... or c] = true
      return call(...)
    end

    local a, count, n = {...}, select('#', ...)
    if c == 'SWAPDB' or c == 'FLUSHALL' and flushes and not flushes.all then
      why = 'Dynomite: ' .. c .. ' is refused: remove it from the script'
    elseif c == 'FLUSHDB' and flushes and not flushes[here] then
      why = 'Dynomite: FLUSHDB is refused: add ' .. here .. ' to allow_flushdb in spec.dynomite.settings'
    end
    for i = 2, count do
      if c == 'SELECT' and i == 2 or c == 'MOVE' and i == 3 or c == 'COPY' and i > 4 and word(a[i - 1]) == 'DB' then
        local s = tostring(a[i])
        n = (s == '0' or s:find('^%-?[1-9]%d*$')) and tonumber(s)
        why = why or not n and 'value is not an integer or out of range'
          or (n < 0 or n > last) and 'DB index is out of range'
          or n < first and 'Dynomite: database 0 is on several nodes: use it outside the script'
        a[i] = places[n] or s
      end
    end
    if why then return call == R.call and error(why, 0) or {err = 'ERR ' .. why} end
    local answer = call(unpack(a, 1, count))
    if c == 'SELECT' and answer.ok then here = n end
    return answer
  end
end

-- The outer table is empty, so `redis.call = nil` uncovers nothing.
redis = setmetatable({}, {__index = setmetatable({call = checked(R.call), pcall = checked(R.pcall)}, {__index = R})})
server = redis
