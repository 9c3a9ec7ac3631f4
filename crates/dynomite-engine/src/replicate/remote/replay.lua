-- Executes all commands in ARGV, such as `2 UNLINK k 3 SADD s a`. Returns the last error, or 0.
local at, result = 1, 0
while at <= #ARGV do
  local last = at + ARGV[at]
  local reply = redis.pcall(unpack(ARGV, at + 1, last))
  if type(reply) == 'table' and reply.err then result = reply end
  at = last + 1
end
return result
