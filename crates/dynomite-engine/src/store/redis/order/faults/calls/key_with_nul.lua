-- HSETEX for a key that begins with NX, XX, FNX or FXX and a NUL. See KEY_WITH_NUL in table.rs.
if tostring(a[1]):lower():find('^f?[nx]x%z') then
  return fail('ERR Dynomite: Valkey cannot replicate HSETEX for a key with this name: use HSET and HEXPIRE')
end
return call(name, ...)
