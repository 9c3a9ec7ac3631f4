-- Takes the table `redis` and the globals, and returns replacements for the NAMES that lead to `set_repl`.
(function(R, G)
  -- `concat` takes only text, where `..` would ask a metatable.
  local compile, concat = G.loadstring, G.table.concat
  -- A replacement that a script sets to nil stays hidden.
  local hidden = {redis = 1, server = 1, _G = 1, getfenv = 1, load = 1, loadstring = 1}
  local api = setmetatable({set_repl = function() end}, {__index = R, __metatable = false})
  local g = setmetatable({redis = api, server = api, _G = 1, getfenv = 1, load = 1, loadstring = 1},
    {__index = function(_, k) if not hidden[k] then return G[k] end end, __newindex = G, __metatable = false})
  local function all() return api, api, g, g.getfenv, g.load, g.loadstring end

  g._G = g
  function g.getfenv() return g end
  -- Loaded code gets the same replacements.
  function g.loadstring(code, name)
    local f, why = compile(concat({'local NAMES=... return function(...) ', code, '\nend'}), name or code)
    if f then return f(all()) end
    return nil, why
  end
  function g.load(read, name)
    local t = {}
    for s in read do
      if s == '' then break end
      t[#t + 1] = s
    end
    return g.loadstring(concat(t), name)
  end
  return all()
end)
