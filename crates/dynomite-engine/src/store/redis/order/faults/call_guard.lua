-- Takes the table `redis`, and returns a replacement that runs BODY in place of each call of COMMAND.
--
-- A body is a file in calls/, and returns the answer. It has the store's table in `R`, the command in
-- `name`, the arguments in `a` and `...`, and the caller's choice of `R.call` or `R.pcall` in `call`.
(function(R)
  local function guard(call)
    return function(name, ...)
      if type(name) ~= 'string' or name:lower() ~= 'COMMAND' then return call(name, ...) end
      local a = {...}
      -- A store compares a word only up to its first NUL.
      local function word(i) return tostring(a[i]):lower():match('^%Z*') end
      local function fail(m) return call == R.call and error(m, 0) or {err = m} end
      BODY
    end
  end
  return setmetatable({call = guard(R.call), pcall = guard(R.pcall)}, {__index = R})
end)
