-- BITFIELD. See SILENT_GROWTH in table.rs.
local before = R.pcall('STRLEN', a[1])
local answer = call(name, ...)
local length = not answer.err and R.call('STRLEN', a[1])
-- Writing the last byte again makes the replicas' strings as long.
if length and length ~= before then
  R.pcall('PUBLISH', 'dynomite:correcting', 'x')
  R.call('SETRANGE', a[1], length - 1, R.call('GETRANGE', a[1], -1, -1))
  R.pcall('PUBLISH', 'dynomite:corrected', 'x')
end
return answer
