-- JSON.MSET. See REPEATED_DOCUMENT in table.rs.
local seen = {}
for i = 1, #a, 3 do
  local key = tostring(a[i])
  if seen[key] then
    local info = R.call('INFO', 'modules')
    -- With RESP3, the text is inside a table.
    if (type(info) == 'table' and info.verbatim_string.string or info):find('name=json,ver=100[01][02],') then
      return fail('ERR Dynomite: JSON.MSET with a repeated key can crash valkey-json before 1.0.3: ' ..
        'use JSON.SET in a transaction, or upgrade the module')
    end
    break
  end
  seen[key] = true
end
return call(name, ...)
