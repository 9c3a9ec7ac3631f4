-- Returns the definition of each index as one text, in a fixed order. A store without search has none.
local function definitions()
  local function text(value)
    if type(value) ~= 'table' then
      return tostring(value)
    end
    local parts = { value.ok }
    for _, part in ipairs(value) do
      parts[#parts + 1] = text(part)
    end
    return table.concat(parts, ' ')
  end
  -- The other fields of FT.INFO are statistics, in which equal replicas differ.
  local defining = { index_name = 1, index_options = 1, index_definition = 1, attributes = 1, stopwords_list = 1 }
  local found = {}
  for i, name in ipairs(redis.pcall('FT._LIST')) do
    local info = redis.pcall('FT.INFO', text(name))
    -- The list alters a name with a line end. Such an index may be on JSON.
    local parts = { info.err and text(name) .. ' key_type JSON' }
    for at = 1, #info, 2 do
      if defining[text(info[at])] then
        parts[#parts + 1] = text({ info[at], info[at + 1] })
      end
    end
    found[i] = table.concat(parts, ' ')
  end
  table.sort(found)
  return found
end
