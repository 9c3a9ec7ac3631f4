//! Keeps a script or a function in database 0. The other databases hold the engine's own records.
//!
//! This guard comes first, so that the other guards and a user's sandbox call the store through it.
//! `replication_guard` hides the other names that lead to the store's `redis.call`.

use memchr::memmem;

/// A block in one line that replaces the locals `redis` and `server`.
///
/// The checks use no global and no method of a string, which a script could replace. A store compares a
/// word only up to its first NUL. For a client, `FLUSHDB` has the effect of `FLUSHALL`. The outer table
/// stays empty, so that `redis.call=nil` uncovers nothing.
pub(super) const BLOCK: &str = "do local R,lower,match,type,select,error=\
    redis,string.lower,string.match,type,select,error \
    local function word(v) return type(v)=='string' and match(lower(v),'^[^%z]*') end \
    local function other(v) return v~=0 and v~='0' end \
    local function checked(run,fail) return function(...) local c,n=... c=word(c) \
    if c=='flushall' then return run('flushdb',select(2,...)) end \
    local leaves=c=='move' or c=='swapdb' or c=='migrate' or c=='select' and other(n) \
    if c=='copy' then local a={...} \
    for i=4,#a-1 do leaves=leaves or word(a[i])=='db' and other(a[i+1]) end end \
    if leaves then return fail('DB index is out of range: a ring has one database, number 0; \
    remove '..string.upper(c)..' from the script') end return run(...) end end \
    redis=setmetatable({},{__metatable=false,__index=setmetatable({\
    call=checked(R.call,function(m) error(m,0) end),\
    pcall=checked(R.pcall,function(m) return {err='ERR '..m} end)},{__index=R})}) server=redis end ";

/// The commands that [`BLOCK`] looks at.
const CHECKED: [&str; 6] = ["copy", "flushall", "migrate", "move", "select", "swapdb"];

/// Whether a plain `redis.call` or `redis.pcall` may get one of the checked commands. Most code spells
/// out other commands, as in `redis.call('GET', k)`, and stays as it is.
pub(super) fn may_call_checked(code: &[u8]) -> bool {
    ["redis.call", "redis.pcall", "server.call", "server.pcall"]
        .into_iter()
        .flat_map(|name| memmem::find_iter(code, name).map(|at| &code[at + name.len()..]))
        .any(|after| {
            spelled_command(after).is_none_or(|name| {
                let mut checked = CHECKED.iter();
                checked.any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
            })
        })
}

/// The name in `('NAME',` or `("NAME")`.
fn spelled_command(code: &[u8]) -> Option<&[u8]> {
    let code = code.trim_ascii_start().strip_prefix(b"(")?;
    let (quote, code) = code.trim_ascii_start().split_first()?;
    let is_in_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"._".contains(byte);
    let (name, rest) = code.split_at(code.iter().position(|byte| !is_in_name(byte))?);
    let next = rest.strip_prefix(&[*quote])?.trim_ascii_start().first()?;
    (b"'\"".contains(quote) && b",)".contains(next)).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_that_spells_out_harmless_commands_goes_without_the_guard() {
        for (code, may_call) in [
            (
                "return redis.call('GET',k)..server.pcall ( \"time\" )",
                false,
            ),
            ("redis.call('JSON.SET','select','move')", false),
            ("redis.call('GET',k) redis.pcall('Select',1)", true),
            ("redis.call('sel'..'ect',1)", true),
            ("redis.call('GET' and 'select',1)", true),
            ("redis.call('\\115elect',1)", true),
            ("redis.call(-x-,1)", true),
            ("server.call(unpack(ARGV))", true),
            ("local call=redis.call", true),
        ] {
            assert_eq!(may_call_checked(code.as_bytes()), may_call, "{code}");
        }
    }
}
