-- A scan with a cursor of 32 bits, which is the room in a ring's cursor. ARGV is the request.
--
-- A cursor of Kvrocks has 64 bits. Its lowest 14 bits are a place in the store's table of positions,
-- and an unknown cursor silently begins again. This script keeps each whole cursor at the same place
-- of its own table, which also ends with the process. So a forgotten cursor gets an error.
local PLACES = 16384
local cursors = rawget(_G, 'dynomite_cursors') or {}
rawset(_G, 'dynomite_cursors', cursors)

-- The last 14 digits fit a Lua number, and keep the lowest 14 bits. The result is never 0.
local function short(cursor)
  return tonumber(cursor:sub(-14)) % 2^31 + 2^31
end

local at = ARGV[1]:lower() == 'scan' and 2 or 3
local given = tonumber(ARGV[at])
if given ~= 0 then
  local whole = cursors[given % PLACES]
  if not whole or short(whole) ~= given then return {err = 'OLD_CURSOR'} end
  ARGV[at] = whole
end

local page = redis.pcall(unpack(ARGV))
if page.err then return {err = 'ERR ' .. page.err} end
local whole = page[1]
if whole ~= '0' then
  if not whole:find('^%d+$') then
    return {err = 'ERR Dynomite: Scans need the setting redis-cursor-compatible yes in the store'}
  end
  cursors[short(whole) % PLACES] = whole
  page[1] = string.format('%.0f', short(whole))
end
return page
