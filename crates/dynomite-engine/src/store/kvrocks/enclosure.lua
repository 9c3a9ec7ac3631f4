-- Runs a client's script apart from the store's Lua state. ARGV ends with EVAL or EVAL_RO, and the script.
--
-- A script in Kvrocks can call APPLYBATCH, CONFIG or MULTI, and can change the globals of later
-- scripts. Here it gets globals of its own, and only the commands that a ring takes from clients.
-- The guard for keys and the sandbox of a user are part of the script, and find what Redis 7 offers.
local function build()
  local MAX_DEPTH, STREAM_PAGE = 100, 16
  local commands, shared = {}, {}
  for names, command in pairs(COMMANDS) do
    for name in names:gmatch('%S+') do commands[name] = command end
  end
  for name in ([[_VERSION assert bit cjson cmsgpack collectgarbage coroutine error gcinfo ipairs math
      next pairs pcall rawequal rawget rawset select setmetatable string struct table tonumber
      tostring type unpack xpcall]]):gmatch('%S+') do
    shared[name] = _G[name]
  end
  -- All scripts share the metatable of strings.
  function shared.getmetatable(t) return type(t) == 'table' and getmetatable(t) or nil end

  -- A copy without metatables. A cycle in an answer would end the store.
  local function copy(value, depth)
    if type(value) ~= 'table' then return value end
    if depth > MAX_DEPTH then error('reached lua stack limit', 0) end
    local new = {}
    for k, v in next, value do new[copy(k, depth + 1)] = copy(v, depth + 1) end
    return new
  end

  -- An argument as the store gets it.
  local function text(v)
    return type(v) == 'number' and ('%.17g'):format(v) or type(v) == 'string' and v or ''
  end
  local function word(v) return text(v):lower() end

  -- Returns nil for arguments that Kvrocks would misread, or on which it would block.
  local function keys_of(name, ...)
    local command, args, keys = commands[word(name)] or {}, {...}, {}
    local function add(first, last, step)
      for i = first, last, step or 1 do keys[#keys + 1] = args[i] and text(args[i]) end
    end
    local first, last, step = unpack(command)
    if first then add(first, last < 0 and #args + 1 + last or last, step) end
    if command.count then
      local at, count = command.count, tonumber(args[command.count] or 0) or 0
      if not (count >= 1 and at + count <= #args) then return end
      add(at + 1, at + count)
    elseif command.store then
      for i = 2, #args do
        if word(args[i]) == 'store' or word(args[i]) == 'storedist' then add(i + 1, i + 1) end
      end
    elseif command.streams then
      local at = command.writes and 4 or 1
      while word(args[at]) ~= 'streams' do
        local width = ({count = 2, noack = 1})[word(args[at])]
        if not width then return end
        at = at + width
      end
      add(at + 1, (at + #args) / 2)
    end
    return keys, command.writes
  end

  -- COMMAND GETKEYS and GETKEYSANDFLAGS. A write counts as reading and changing all of its keys.
  local function describe(form, ...)
    local keys, writes = keys_of(...)
    if not keys or #keys == 0 then return {err = 'The command has no key arguments'} end
    if word(form) ~= 'getkeys' then
      for i, key in ipairs(keys) do keys[i] = {key, {{ok = 'access'}, writes and {ok = 'update'}}} end
    end
    return keys
  end

  local function objection(may_write, name, ...)
    local command = commands[name]
    -- This command would wait for the lock that the script has on its key.
    if not command or may_write and name == 'tdigest.quantile' then
      return 'Dynomite: ' .. name:match('^[%w._]*'):upper() .. ' is not supported in scripts with Kvrocks'
    elseif command.writes and not may_write then
      return 'Write commands are not allowed from read-only scripts'
    -- The following mistakes would end the store, or block its connection.
    elseif (command.count or command.streams) and not keys_of(name, ...)
        or name == 'xrevrange' and select('#', ...) < 3 then
      return 'syntax error, or BLOCK in a script'
    elseif name == 'sort' or name == 'sort_ro' then
      local args, by_pattern, alpha = {...}
      for i = 2, #args do
        by_pattern = by_pattern or word(args[i]) == 'by' and text(args[i + 1]):find('*', 1, true)
        alpha = alpha or word(args[i]) == 'alpha'
      end
      return by_pattern and alpha and 'Dynomite: a missing weight would end Kvrocks: sort by numbers, without ALPHA'
    elseif name == 'xtrim' then
      -- The store would ignore these options, and so delete the entries that ACKED protects.
      for i = 4, select('#', ...) do
        local option = word((select(i, ...)))
        if option == 'acked' or option == 'delref' then return 'Dynomite: Kvrocks has no option ' .. option:upper() end
      end
    elseif name == 'pfmerge' then
      for _, key in ipairs({...}) do
        local count = redis.pcall('pfcount', key)
        if type(count) == 'table' then return count.err end
      end
    end
  end

  -- Within a script, an error of Kvrocks has lost its code.
  local function failure(why)
    return {err = (why:find('^Operation against') and 'WRONGTYPE ' or 'ERR ') .. why}
  end
  local function protected(...)
    local answer = redis.pcall(...)
    return type(answer) == 'table' and answer.err and failure(answer.err) or answer
  end

  -- A search in an empty array would end the store.
  local function search_arrays(call, fail, key, path, ...)
    local lengths, has_empty, has_filled = redis.pcall('json.arrlen', key, path)
    for i, length in ipairs(lengths or {}) do
      has_empty, has_filled = has_empty or length == 0, has_filled or length and length > 0
      lengths[i] = length and -1
    end
    if not has_empty then return call('json.arrindex', key, path, ...) end
    if not has_filled then return lengths end
    return fail('Dynomite: an empty array among these would end Kvrocks: search one array at a time', 0)
  end

  -- The store would count a repeated integer twice.
  local function without_repeats(key, ...)
    local seen, kept = {}, {}
    for _, integer in ipairs({...}) do
      local digits = text(integer):gsub('^%+?0*(%d+)$', '%1')
      if not seen[digits] then seen[digits], kept[#kept + 1] = true, integer end
    end
    return key, unpack(kept)
  end

  -- In a transaction, the store's own reset fails halfway and leaves the key unreadable. A script
  -- cannot tell whether it runs in one.
  local function reset_digest(call, key)
    local compression = redis.pcall('tdigest.info', key)[2]
    if not compression then return call('tdigest.reset', key) end
    local expiry = redis.call('pexpiretime', key)
    redis.call('del', key)
    local answer = call('tdigest.create', key, 'compression', compression)
    if expiry > 0 then redis.call('pexpireat', key, expiry) end
    return answer
  end

  -- Whether a stream has at least `count` entries before an id. Reading in pages bounds the memory.
  local function has_entries_before(key, id, count)
    local from, to = '-', '(' .. id .. (id:find('%-') and '' or '-0')
    while count > 0 do
      local size = math.min(count, STREAM_PAGE)
      local last = redis.pcall('xrange', key, from, to, 'count', size)[size]
      if not last then return false end
      from, count = '(' .. last[1], count - size
    end
    return true
  end

  -- The strategy and the threshold of an exact trim that deletes at most `limit` entries.
  local function limited_trim(name, key, strategy, threshold, limit)
    local length = limit > 0 and redis.pcall('xlen', key)
    if type(length) ~= 'number' or length < limit then return strategy, threshold end
    local kept = length + (name == 'xadd' and 1 or 0) - limit
    if strategy == 'maxlen' and threshold:find('^%d+$') and tonumber(threshold) < kept
        or strategy == 'minid' and has_entries_before(key, threshold, limit) then
      return 'maxlen', kept
    end
    return strategy, threshold
  end

  -- The arguments of XADD or XTRIM without `~` and LIMIT, which Kvrocks lacks. A malformed trim keeps
  -- its `~`, so the store rejects it.
  local function with_exact_trim(name, ...)
    local args, at, limit, strategy, threshold, must_exist = {...}, 2, 0
    while true do
      local option, value = word(args[at]), text(args[at + 1])
      if option == 'maxlen' or option == 'minid' then
        if strategy or value ~= '~' then return ... end
        strategy, threshold, at = option, text(args[at + 2]), at + 3
      elseif option == 'limit' and value:find('^%d+$') then
        limit, at = tonumber(value), at + 2
      elseif option == 'nomkstream' and name == 'xadd' then
        must_exist, at = true, at + 1
      else
        break
      end
    end
    -- XTRIM would ignore an unknown option.
    if not strategy or name == 'xtrim' and at ~= select('#', ...) + 1 then return ... end
    local key = args[1]
    strategy, threshold = limited_trim(name, key, strategy, threshold, limit)
    if must_exist then return key, 'nomkstream', strategy, '=', threshold, select(at, ...) end
    return key, strategy, '=', threshold, select(at, ...)
  end

  local function checked(may_write, call, fail)
    return function(name, ...)
      name = word(name)
      if name == 'command' and word((...)):find('^getkeys') then return describe(...) end
      local why = objection(may_write, name, ...)
      if why then return fail(why, 0) end
      if name == 'json.arrindex' and select('#', ...) > 2 then return search_arrays(call, fail, ...) end
      if name == 'tdigest.reset' and select('#', ...) == 1 then return reset_digest(call, ...) end
      if name == 'siadd' or name == 'sirem' then return call(name, without_repeats(...)) end
      if name == 'xadd' or name == 'xtrim' then return call(name, with_exact_trim(name, ...)) end
      return call(name, ...)
    end
  end

  -- The blank keeps bytecode out.
  local function compile(code, name) return loadstring(' ' .. text(code), name) end

  -- The table itself stays empty, so that every assignment to a global fails.
  local function globals_for(may_write)
    local globals, api = {}, copy(redis, 0)
    api.call = checked(may_write, redis.call, error)
    api.pcall = checked(may_write, protected, failure)
    api.register_function = nil
    function api.replicate_commands() return true end
    local own = {KEYS = KEYS, ARGV = ARGV, redis = api, server = api, _G = globals}
    function own.loadstring(...)
      local f, why = compile(...)
      return f and setfenv(f, globals), why
    end
    return setmetatable(globals, {
      __metatable = false,
      __newindex = function() error('Attempt to modify a readonly table', 2) end,
      __index = function(_, name)
        own[name] = own[name] or copy(shared[name], 0)
        return own[name] or error("Script attempted to access nonexistent global variable '" .. text(name) .. "'", 2)
      end,
    })
  end

  -- The collector empties this cache, which bounds its memory.
  local compiled = setmetatable({}, {__mode = 'v'})
  return function()
    local script = table.remove(ARGV)
    local flags = script:match('^#![^\n]*') or ''
    local may_write = word(table.remove(ARGV)) == 'eval' and not flags:find('no%-writes')
    local f, why = compiled[script]
    if not f then f, why = compile(script:sub(#flags + 1), '@user_script') end
    if not f then return {err = 'ERR Error while compiling new script: ' .. why} end
    compiled[script] = f
    local has_ended, answer = pcall(setfenv(f, globals_for(may_write)))
    if has_ended then return copy(answer, 0) end
    -- An error that is no text would end the store.
    error(text(type(answer) == 'table' and rawget(answer, 'err') or answer), 0)
  end
end

local run = rawget(_G, 'dynomite_RELEASE') or build()
rawset(_G, 'dynomite_RELEASE', run)
return run()
