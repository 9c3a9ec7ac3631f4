std = 'lua51'
max_line_length = 130
globals = {'redis', 'KEYS', 'ARGV'}
read_globals = {'bit', 'cjson', 'cmsgpack', 'struct'}

-- These templates are expressions, or have a placeholder for statements, so they do not parse alone.
exclude_files = {'**/src/guard/*.lua', '**/faults/call_guard.lua'}

-- Some files are joined into one script. The first part defines names that only a later part uses.
files['**/contract/digest.lua'].ignore = {'211'}
files['**/comparison/readers.lua'].ignore = {'211'}
files['**/redis/indexes.lua'].ignore = {'211'}
local of_readers = {
  'ELEMENT_MAX', 'ELEMENT_WORK', 'KIB', 'MIB', 'STEP_BYTES', 'add', 'add_pairs', 'call', 'key', 'lengths',
  'may_be_damaged', 'named', 'number', 'oversized', 'part', 'plus', 'prepare', 'read', 'readers', 'work',
}
files['**/comparison/pieces.lua'].globals = of_readers
files['**/comparison/pieces.lua'].read_globals = {'definitions', 'sha1'}
files['**/kvrocks/readers.lua'].globals = of_readers
files['**/comparison/votes.lua'].read_globals = {'digest', 'expiry', 'work'}
files['**/commands/key.lua'].read_globals = {'BYTES', 'digest', 'expiry'}
files['**/faults/calls'].globals = {'R', 'a', 'call', 'fail', 'name', 'word'}
files['**/kvrocks/enclosure.lua'].read_globals = {'COMMANDS'}
files['**/users/sandbox.lua'].read_globals = {'globals', 'selectors', 'translated', 'user'}
files['**/users/sandbox.lua'].globals = {'here'}
