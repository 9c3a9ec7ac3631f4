-- TS.INCRBY and TS.DECRBY. See TIMED_INCREMENT in table.rs.
local time, at = R.call('TIME')
local now = string.format('%.0f', time[1] * 1000 + math.floor(time[2] / 1000))
-- The module takes the first such word, wherever it stands.
for i = #a, 1, -1 do at = word(i) == 'timestamp' and i or at end
-- It would read beyond its arguments, which may crash a store now or when it loads its files.
if at == #a then return fail('ERR TSDB: invalid timestamp') end
if not at and #a >= 2 then
  table.insert(a, 3, 'TIMESTAMP')
  table.insert(a, 4, now)
elseif at and a[at + 1] == '*' then
  a[at + 1] = now
end
return call(name, unpack(a))
