-- VADD key [REDUCE n] (FP32 blob | VALUES n ...) element [options]. See VECTOR_UPDATE in table.rs.

-- The place of the element.
local at = word(2) == 'reduce' and 4 or 2
at = at + 2 + (word(at) == 'values' and tonumber(word(at + 1)) or 0)
for i = #a, math.max(at, 4) + 1, -1 do
  if word(i) == 'cas' and (i == at + 1 or word(i - 1) ~= 'setattr') then table.remove(a, i) end
end
local added = call(name, unpack(a))
if added and added ~= 0 then return added end

-- The element has existed, so the store has reported no effect.
local key, element = a[1], a[at]
local attributes = R.call('VGETATTR', key, element)
local function add(it)
  a[at] = it
  R.call(name, unpack(a))
end
local second = R.call('VCARD', key) == 1 and element .. '~'
if second then add(second) end
R.call('VREM', key, element)
add(element)
if attributes then R.call('VSETATTR', key, element, attributes) end
if second then R.call('VREM', key, second) end
return added
