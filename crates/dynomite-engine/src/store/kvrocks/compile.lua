-- The digest of the script ARGV[1], if that script compiles.
local f, why = loadstring(' ' .. ARGV[1]:gsub('^#![^\n]*', ''), '@user_script')
return f and redis.sha1hex(ARGV[1]) or {err = 'ERR Error while compiling new script: ' .. why}
