-- Reads a value in small steps, and sums what clients can see of it. The sum depends neither on the
-- store's encoding, nor on the order of its scans, nor on the size of the steps.
local KIB, MIB = 1024, 1048576
-- A store returns an element only as a whole. Above this size, its length stands in for its content.
local ELEMENT_MAX = 8 * MIB
-- An element takes about as long as so many bytes: to be summed, and to be dumped and restored.
local ELEMENT_WORK, ELEMENT_WEIGHT = 512, 32
local STEP_BYTES, SAMPLES, GROUPS_MAX = 256 * KIB, 1024, 4096
local has_field_expiry = ARGV[2] == '1'
local call, sha1 = redis.call, redis.sha1hex
-- The key that is being read, what is known of it so far, and the work of this call in bytes.
local key, read, work = nil, nil, 0

local function plus(sum, text)
  return (sum + tonumber(string.sub(sha1(text), 1, 13), 16)) % 2 ^ 52
end

local function oversized(bytes)
  read.coverage, read.weight = 'partial', read.weight + bytes
  return bytes .. '!'
end

local function part(text)
  work = work + #text
  if #text > ELEMENT_MAX then
    return oversized(#text)
  end
  read.weight = read.weight + #text
  return #text .. ':' .. (#text > KIB and sha1(text) or text)
end

local function add(text)
  read.sum, read.count = plus(read.sum, text), read.count + 1
  read.weight, work = read.weight + ELEMENT_WEIGHT, work + ELEMENT_WORK
end

local function add_in_order(text)
  add(read.count .. ' ' .. text)
end

-- Stores format the same number differently, and some encodings drop the sign of zero.
local function number(text)
  local value = tonumber(text)
  return value == 0 and '0' or value and string.format('%.17g', value) or text
end

local function named(reply, name)
  for i = 1, #reply, 2 do
    if reply[i] == name then
      return reply[i + 1]
    end
  end
end

local function scan(command)
  local reply = call(command, key, read.at or 0, 'COUNT', read.step)
  read.at = reply[1]
  return reply[2], read.at == '0'
end

-- The times have their own sum, because they differ between replicas whose clocks differ.
local function add_fields(names, values)
  -- A scan returns a listpack as a whole, and each lookup would walk it. That encoding holds no times.
  local is_packed = #names > SAMPLES and has_field_expiry and call('OBJECT', 'ENCODING', key) == 'listpack'
  for first = 1, #names, SAMPLES do
    local last, times = math.min(first + SAMPLES - 1, #names), {}
    if has_field_expiry and not is_packed then
      times = call('HPEXPIRETIME', key, 'FIELDS', last - first + 1, unpack(names, first, last))
    end
    for i = first, last do
      local name, time = part(names[i]), times[i - first + 1] or -1
      -- A follower keeps an expired field, whose time is -2, until its leader deletes the field.
      add(name .. values[i] .. (time >= 0 and '+' or time == -1 and '' or '-'))
      if time >= 0 then
        read.times, work = plus(read.times or 0, name .. number(time)), work + ELEMENT_WORK
        read.earliest, read.latest = math.min(read.earliest or time, time), math.max(read.latest or time, time)
      end
    end
  end
end

local function add_pairs(found)
  local names, values = {}, {}
  for i = 1, #found / 2 do
    names[i], values[i] = found[2 * i - 1], part(found[2 * i])
  end
  add_fields(names, values)
end

-- Even the shortest scan may return a dozen fields, so large values are read one by one.
local function next_field()
  read.names = read.names or call('HKEYS', key)
  local name = table.remove(read.names)
  if name then
    local bytes = call('HSTRLEN', key, name)
    add_fields({ name }, { bytes > ELEMENT_MAX and oversized(bytes) or part(call('HGET', key, name) or '') })
  end
  return not name
end

local function next_entries()
  local entries = call('XRANGE', key, read.at and '(' .. read.at or '-', '+', 'COUNT', read.step)
  for _, entry in ipairs(entries) do
    local parts = { entry[1] }
    for i, text in ipairs(entry[2]) do
      parts[i + 1], work = part(text), work + ELEMENT_WORK / 4
    end
    add(table.concat(parts, ' '))
    read.at = entry[1]
  end
  return #entries < read.step or read.count >= read.length
end

-- Counts of deliveries, idle times, idle consumers, entries-read and lag may differ, and are left out.
local function add_groups()
  local info = call('XINFO', 'STREAM', key)
  add(named(info, 'last-generated-id'))
  read.groups, read.at = {}, nil
  if (named(info, 'groups') or 0) > GROUPS_MAX then
    read.coverage = 'partial'
    return
  end
  for i, group in ipairs(call('XINFO', 'GROUPS', key)) do
    read.groups[i] = named(group, 'name')
    add(part(read.groups[i]) .. named(group, 'last-delivered-id'))
  end
end

local function next_pending()
  local group = read.groups[#read.groups]
  -- Not every store can exclude the start of this range. A client may also have destroyed the group.
  local pending, start = redis.pcall('XPENDING', key, group, read.at or '-', '+', SAMPLES), read.at
  read.has_changed = pending.err ~= nil
  for _, entry in ipairs(pending) do
    if entry[1] ~= start then
      add(part(group) .. part(entry[2]) .. entry[1])
      read.at = entry[1]
    end
  end
  if #pending < SAMPLES then
    read.groups[#read.groups], read.at = nil, nil
  end
end

-- Each reader takes one step, and returns whether that was the last.
local readers = {}

function readers.string()
  local at = read.count * STEP_BYTES
  local piece = call('GETRANGE', key, at, at + STEP_BYTES - 1)
  if at == 0 and string.sub(piece, 1, 4) == 'HYLL' then
    -- PFCOUNT caches its last result in these bytes.
    piece = string.sub(piece, 1, 8) .. string.sub(piece, 17)
  end
  add_in_order(part(piece))
  return at + STEP_BYTES >= read.length
end

function readers.list()
  local elements = call('LRANGE', key, read.count, read.count + read.step - 1)
  for _, element in ipairs(elements) do
    add_in_order(part(element))
  end
  return #elements < read.step
end

function readers.set()
  local members, is_last = scan('SSCAN')
  for _, member in ipairs(members) do
    add(part(member))
  end
  return is_last
end

function readers.zset()
  local found = call('ZRANGE', key, read.count, read.count + read.step - 1, 'WITHSCORES')
  for i = 1, #found, 2 do
    add(part(found[i]) .. number(found[i + 1]))
  end
  return #found < 2 * read.step
end

function readers.hash()
  if read.by_name then
    return next_field()
  end
  local found, is_last = scan('HSCAN')
  add_pairs(found)
  return is_last
end

function readers.stream()
  if read.groups then
    next_pending()
  elseif next_entries() then
    add_groups()
  end
  return read.groups and #read.groups == 0
end

function readers.array()
  local at, last = read.at or 0, call('ARLEN', key)
  if type(last) ~= 'number' or last >= 2 ^ 53 then
    -- Lua cannot count so far.
    read.coverage = 'outline'
    return true
  end
  local found = call('ARSCAN', key, number(at), number(last), 'LIMIT', read.step)
  for _, element in ipairs(found) do
    add(part(element[2]) .. number(element[1]))
    read.at = element[1] + 1
  end
  return #found < read.step
end

-- A module's value is read in one step, unless it is a time series.
local function at_once(read_text)
  return function()
    add(part(read_text()))
    return true
  end
end

for _, kind in ipairs({ 'MBbloom--', 'MBbloomCF', 'CMSk-TYPE', 'TDIS-TYPE', 'bloomfltr' }) do
  -- The last bytes name the store's format.
  readers[kind] = at_once(function() return string.sub(call('DUMP', key), 1, -11) end)
end
readers['ReJSON-RL'] = at_once(function() return call('JSON.GET', key) end)
-- The dump of a Top-K has addresses in it.
readers['TopK-TYPE'] = at_once(function() return cmsgpack.pack(call('TOPK.LIST', key, 'WITHCOUNT')) end)

readers['TSDB-TYPE'] = function()
  local samples = call('TS.RANGE', key, read.at or '-', '+', 'COUNT', SAMPLES)
  for _, sample in ipairs(samples) do
    add(number(sample[1]) .. ' ' .. number(sample[2].ok or sample[2]))
    read.at = number(sample[1] + 1)
  end
  if #samples < SAMPLES then
    local info = call('TS.INFO', key)
    for i = 1, #info, 2 do
      if info[i].ok == 'labels' or info[i].ok == 'retentionTime' then add(cmsgpack.pack(info[i + 1])) end
    end
  end
  return #samples < SAMPLES
end

local lengths = {
  string = 'STRLEN', list = 'LLEN', set = 'SCARD', hash = 'HLEN', zset = 'ZCARD', stream = 'XLEN',
  array = 'ARCOUNT', vectorset = 'VCARD',
}

-- Chooses the steps. A large key gets short steps, because its next elements may be huge.
local function prepare()
  if read.kind == 'string' then
    return
  end
  local memory = call('MEMORY', 'USAGE', key, 'SAMPLES', SAMPLES) or 0
  local is_short = read.length <= SAMPLES
  -- Each step in a list walks to its start.
  read.longest_step = read.kind == 'list' and math.min(8 + math.floor(read.length / 2 ^ 16), SAMPLES) or 8
  read.by_name = read.kind == 'hash' and is_short and memory > MIB
  local is_scanned = read.kind == 'set' or read.kind == 'hash'
  local largest = is_scanned and MIB or ELEMENT_MAX
  if is_short and memory <= STEP_BYTES then
    read.step, read.longest_step = 128, 128
  elseif is_short and memory > ELEMENT_MAX then
    read.longest_step = 1
  end
  local is_huge = memory > ELEMENT_MAX and (read.length > 0 and memory / read.length > largest
    or not lengths[read.kind] and read.kind ~= 'TSDB-TYPE')
  -- TS.RANGE takes a key such as `count` for its option.
  local is_misread = read.kind == 'TSDB-TYPE' and redis.pcall('TS.RANGE', key, 0, 0, 'COUNT', 1).err
  if not readers[read.kind] or is_misread or is_huge and not read.by_name then
    read.coverage, read.weight = 'outline', memory
  end
end

-- Whether a failed read is a vote, and does not end the comparison.
local may_be_damaged = false
