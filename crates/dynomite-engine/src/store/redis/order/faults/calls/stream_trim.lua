-- XTRIM, or XADD with a trim. See STREAM_TRIM in table.rs.

-- How many words each option has.
local widths = {minid = 2, maxlen = 2, limit = 2, delref = 1, acked = 1, keepref = 1,
  idmp = 3, idmpauto = 2, nomkstream = 1}
-- `of` has the last word of each option, `trim` the words of the trim, and `rest` the words of the XADD.
local key, at, of, trim, rest = a[1], 2, {}, {}, {}
while widths[word(at)] do
  local w = word(at)
  local last = at + widths[w] - 1
  -- MINID and MAXLEN may have `~` or `=` before their value.
  if w:find('^m') and word(last):find('^[~=]$') then
    of[word(last)] = true
    last = last + 1
  end
  of[w] = word(last)
  -- IDMP, IDMPAUTO and NOMKSTREAM belong to the XADD.
  for i = at, last do table.insert(w:find('^[in]') and rest or trim, a[i] or '') end
  at = last + 1
end
local mode, adds = of.delref or of.acked, name:lower() == 'xadd'
for i = at, #a do rest[#rest + 1] = a[i] end

-- A call that cannot meet the fault, or that is invalid, goes to the store as it is.
if not (mode and of.maxlen or of.minid and (mode or not of['~'])) or not adds and #rest > 0
  or R.pcall('XTRIM', '\0dynomite:none', unpack(trim)) ~= 0 then return call(name, ...) end

-- XLEN gives an XTRIM the error for a key of another type.
local id = call(adds and name or 'XLEN', key, unpack(rest))
if not id or type(id) == 'table' then return id end

if not mode then
  local first = R.call('XRANGE', key, of.minid, '+', 'COUNT', 1)[1]
  local count = R.call('XTRIM', key, first and 'MINID' or 'MAXLEN', first and first[1] or 0)
  return adds and id or count
end

local most = R.call('XLEN', key) - (of.maxlen or 0)
if (of.limit or 0) + 0 > 0 then most = math.min(most, of.limit) end
local count, from, to = 0, '-', of.minid and '(' .. of.minid .. (of.minid:find('%-') and '' or '-0') or '+'
while count < most do
  local ids = {}
  for i, it in ipairs(R.pcall('XRANGE', key, from, to, 'COUNT', math.min(most - count, 100))) do ids[i] = it[1] end
  if #ids == 0 then break end
  from = '(' .. ids[#ids]
  for _, it in ipairs(R.call('XDELEX', key, mode, 'IDS', #ids, unpack(ids))) do
    if it == 1 then count = count + 1 end
  end
end
return adds and id or count
