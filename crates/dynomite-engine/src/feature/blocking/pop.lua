-- Runs the command ARGV[1] on each key until a list gives an element, or a sorted set a member and its score.
for _, k in ipairs(KEYS) do
  local v = redis.pcall(ARGV[1], k)
  if type(v) == 'string' then return {k, v}
  elseif v and v.err then return v
  elseif v and v[1] then return {k, v[1], v[2]} end
end
return false
