-- Wraps each function that a library registers, because only a call has keys.
-- CHECKS are the guards of a call. NAMES are the globals that those guards replace.

-- These functions reach the real globals after the locals have hidden them.
local function dynomite_api() return redis end
local function dynomite_globals() return _G end
local NAMES
do
  -- While a library loads, the global `redis` has few fields, and Lua's own functions are missing.
  local L = dynomite_api()
  local function wrap(f)
    return function(KEYS, ARGV)
      local R = dynomite_api()
      CHECKS
      return f(KEYS, ARGV)
    end
  end
  redis = {
    log = L.log, LOG_DEBUG = L.LOG_DEBUG, LOG_VERBOSE = L.LOG_VERBOSE, LOG_NOTICE = L.LOG_NOTICE,
    LOG_WARNING = L.LOG_WARNING, REDIS_VERSION = L.REDIS_VERSION, REDIS_VERSION_NUM = L.REDIS_VERSION_NUM,
    -- The arguments are a name and a function, or one table.
    register_function = function(...)
      local a, b, c = ...
      if b and not c then return L.register_function(a, wrap(b)) end
      if a and a.callback then a.callback = wrap(a.callback) end
      return L.register_function(...)
    end
  }
  server = redis
end
