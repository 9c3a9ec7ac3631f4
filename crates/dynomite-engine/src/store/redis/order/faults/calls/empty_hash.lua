-- HINCRBYFLOAT. See EMPTY_HASH in table.rs.
local sum = R.pcall(name, ...)
if type(sum) ~= 'table' then return sum end
if R.pcall('HLEN', a[1]) == 0 then
  R.pcall('PUBLISH', 'dynomite:correcting', 'x')
  R.call('DEL', a[1])
  R.pcall('PUBLISH', 'dynomite:corrected', 'x')
end
return fail(sum.err)
