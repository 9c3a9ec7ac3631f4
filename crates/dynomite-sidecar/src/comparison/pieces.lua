-- Returns the time, the votes that fit into one short call, and the progress in the next key.
-- ARGV[1] is the progress in the first key. This script follows the readers.
local CALL_WORK = MIB

local function expiry()
  local left = call('PTTL', key)
  local exact = left < 0 and -1 or redis.pcall('PEXPIRETIME', key)
  if type(exact) == 'number' then
    return exact
  end
  local now = call('TIME')
  return now[1] * 1000 + math.floor(now[2] / 1000) + left
end

local function without_value(word)
  return { word, '', -1, 0, {} }
end

-- Returns nothing if the key needs another call.
local function vote()
  if key == '\0dynomite:indexes' then
    -- No repair carries a definition. This weight makes a replica that differs take a copy.
    return { 'whole', 'indexes:' .. sha1(table.concat(definitions(), '\n')), -1, 1024 * MIB, {} }
  end
  local kind, limit = call('TYPE', key).ok, work + CALL_WORK
  local length = lengths[kind] and call(lengths[kind], key) or 0
  if read and (read.kind ~= kind or read.length ~= length) then
    return without_value('changing')
  elseif kind == 'none' then
    return without_value('absent')
  elseif not read then
    read = { kind = kind, length = length, coverage = 'whole', sum = 0, count = 0, weight = 0, step = 1, longest_step = 1 }
    prepare()
  end
  local weight = read.weight
  while read.coverage ~= 'outline' and not readers[kind]() and not read.has_changed do
    local fitting = math.floor(read.step * STEP_BYTES / (read.weight - weight + 1))
    read.step = math.max(1, math.min(fitting, read.step * 4, read.longest_step))
    weight, work = read.weight, work + ELEMENT_WORK
    if work > limit then
      return
    end
  end
  -- A scan repeats elements while the store shrinks its table.
  if read.has_changed or (kind == 'set' or kind == 'hash') and read.count > length then
    return without_value('changing')
  end
  local digest = kind .. ':' .. length .. ':' .. (read.coverage == 'outline' and '' or number(read.sum) .. '.')
  return { read.coverage, digest, expiry(), read.weight, { read.earliest, read.latest, read.times } }
end

local votes = {}
read = ARGV[1] ~= '' and cmsgpack.unpack(ARGV[1]) or nil
for i = 1, #KEYS do
  key = KEYS[i]
  if may_be_damaged then
    local is_read, found = pcall(vote)
    votes[i] = not is_read and without_value('unreadable') or found
  else
    votes[i] = vote()
  end
  if not votes[i] then
    break
  end
  read = nil
  if work > CALL_WORK then
    break
  end
end
return { call('TIME')[1], votes, read and cmsgpack.pack(read) or '' }
