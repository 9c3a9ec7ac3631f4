-- XDELEX key IDS n id ..., with DELREF before or after the ids. See SILENT_RELEASE in table.rs.

-- The place of n.
local at = word(2) == 'delref' and 4 or word(#a) == 'delref' and 3
if at and not R.pcall(name, '\0dynomite:none', unpack(a, 2)).err then
  for _, group in ipairs(R.pcall('XINFO', 'GROUPS', a[1])) do
    R.pcall('XACK', a[1], group[2] or group.map.name, unpack(a, at + 1, at + a[at]))
  end
end
return call(name, ...)
