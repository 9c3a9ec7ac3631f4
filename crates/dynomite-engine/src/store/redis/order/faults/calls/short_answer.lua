-- HPERSIST. See SHORT_ANSWER in table.rs.

-- Only a valid call with several fields meets the fault.
if #a > 4 and word(3) == tostring(#a - 3) then
  local length = call('HLEN', a[1])
  if type(length) == 'table' then return length end
end
return call(name, ...)
