-- Checks each call of a script against the rules of its user. sandbox.rs says why a script cannot escape.
--
-- This is the body of a function. It has the user's name in `user`, the user's rules in `selectors`,
-- and the list of known globals in `globals`. A list is a string such as ',get,set,'.
-- The script is in database `here`. With `translated`, `redis` takes the clients' numbers of databases.

-- `R` is the store's own table. `redis` may be the table of a guard.
local R, call, protected, meta = _G.redis, redis.call, redis.pcall, getmetatable
local find, lower, match = string.find, string.lower, string.match

local function has(list, name)
  return not find(name, ',', 1, true) and find(list, ',' .. name .. ',', 1, true)
end

for name in pairs(_G) do
  if not has(globals, name) then
    error('Dynomite: The store has the unknown global ' .. name ..
      ', so only a user with all rights can run scripts', 0)
  end
end

-- An argument that is no string gets no right from its text: Lua and the store print numbers differently.
local function text(v) return type(v) == 'string' and v or '' end

-- A store compares a word only up to its first NUL.
local function word(v) return match(lower(text(v)), '^[^%z]*') end

-- The keys of a call of command `c`, each as {name, reads, writes}, and whether it reads keys by a
-- pattern. Returns nil and the reason if the keys are in doubt.
local function keys_of(c, ...)
  local keys, by_pattern = {}, has(',ts.mget,ts.mrange,ts.mrevrange,ts.queryindex,', c)
  if select('#', ...) < 2 then return keys end
  local found = R.pcall('COMMAND', 'GETKEYSANDFLAGS', ...)
  -- Redis 7.0 reports an empty list for SORT_RO.
  if #found == 0 and not find(found.err or '', 'no key arguments', 1, true) then
    return nil, found.err or 'the store does not name the keys of this command'
  end
  for i, key in ipairs(found) do
    -- A flag is an element of a list, or after redis.setresp(3) a key of a set.
    local f = {}
    for k, v in pairs(key[2].set or key[2]) do f[(v == true and k or v).ok] = true end
    keys[i] = {key[1], f.access, f.insert or f.update or f.delete}
  end
  -- Stores take a group or a consumer named `streams` for the keyword.
  if find(c, '^xread') then
    local n = 0
    for _, v in ipairs({...}) do
      if word(v) == 'streams' then n = n + 1 end
    end
    if n > 1 then return nil, 'only the keyword may be named STREAMS' end
  end
  -- Stores report only the first STORE of a call, but execute the last.
  if has(',sort,sort_ro,georadius,georadiusbymember,', c) then
    local a = {...}
    for i = 3, #a - 1 do
      local w = word(a[i])
      if w == 'store' or w == 'storedist' then keys[#keys + 1] = {text(a[i + 1]), false, true} end
      by_pattern = by_pattern or (w == 'by' or w == 'get') and find(text(a[i + 1]), '*', 1, true)
    end
  end
  -- Modules declare only the first key of these.
  if has(',json.mget,cms.merge,tdigest.merge,', c) then
    local a = {...}
    local first, last = 3, #a - 1
    if c ~= 'json.mget' then first, last = 4, math.min(#a, 3 + (tonumber(a[3]) or #a)) end
    for i = first, last do keys[#keys + 1] = {text(a[i]), true} end
  end
  return keys, by_pattern
end

-- Each rule is {pattern, reads, writes}.
local function allows(rules, key)
  for _, r in ipairs(rules) do
    if (r[2] or not key[2]) and (r[3] or not key[3]) and find(key[1], r[1]) then return true end
  end
end

-- The number of the database that a call names, as text. A store takes the last DB of a COPY.
local function target_of(c, ...)
  local at = c == 'select' and 2 or c == 'move' and 3
  if c == 'copy' then
    local a = {...}
    for i = 5, #a do at = word(a[i - 1]) == 'db' and i or at end
  end
  if not at then return end
  local v = select(at, ...)
  return type(v) == 'number' and tostring(v) or text(v)
end

-- The error for a call that no selector allows, or that the ring would refuse outside a script.
local function objection(...)
  local name, first = ...
  local c = word(name)
  local why, keys, by_pattern
  if has(',flushall,flushdb,swapdb,migrate,', c) then
    return 'ACL failure in script: ' .. c .. ' is only for the scripts of a user with all rights'
  end

  local target = target_of(c, ...)
  if target and not translated and (c == 'move' or target ~= '0' or here ~= '0') then
    return 'ACL failure in script: this script must stay in its database; remove ' .. c .. ' from the script'
  end

  -- One selector must allow the command, its databases, its keys and its channel. A missing field allows everything.
  local has_database
  for _, s in ipairs(selectors) do
    local reaches = not s.databases or (not target or has(s.databases, target))
      and (has(s.databases, here) or has(',select,publish,spublish,ping,echo,time,', c))
    has_database = has_database or reaches
    if reaches and (not s.commands or has(s.commands, c)
      or #text(first) < 256 and has(s.commands, c .. '|' .. lower(text(first)))) then
      why = nil
      if s.keys then
        if not keys then
          keys, by_pattern = keys_of(c, ...)
          if not keys then return 'ACL failure in script: ' .. by_pattern end
        end
        if by_pattern and not s.reads_all then why = 'key' end
        for _, key in ipairs(keys) do
          if not allows(s.keys, key) then why = 'key' end
        end
      end
      if s.channels and find(c, '^s?publish')
        and not (type(first) == 'string' and allows(s.channels, {first})) then why = 'channel' end
      if not why then return end
    end
  end
  return 'ACL failure in script: ' .. (why and 'No permissions to access a ' .. why
    or not has_database and 'No permissions to access database'
    or 'User ' .. user .. ' has no permissions to run the \'' .. match(c, '^[%w._]*') .. '\' command')
end

local function checked(run, fail)
  return function(...)
    local why = objection(...)
    if why then return fail(why) end
    local answer = run(...)
    if translated and word((...)) == 'select' and answer.ok then here = target_of('select', ...) end
    return answer
  end
end

-- The new `redis` has no way to the functions that it replaces.
local api = setmetatable({
  call = checked(call, function(m) error(m, 0) end),
  pcall = checked(protected, function(m) return {err = 'ERR ' .. m} end),
  -- Every write must reach the replicas.
  set_repl = function() end,
  acl_check_cmd = function(...) return not objection(...) end
}, {__metatable = false, __index = function(_, k)
  local v = R[k]
  if type(v) == 'number' or type(v) == 'string'
    or has(',log,error_reply,status_reply,sha1hex,setresp,replicate_commands,', text(k)) then return v end
end})

-- The script's `redis`, `server` and `getmetatable`.
return api, api, function(t) if type(t) == 'table' then return meta(t) end end
