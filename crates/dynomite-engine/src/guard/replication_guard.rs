//! Makes `redis.set_repl` do nothing, so that every write of a script reaches every replica.
//!
//! Followers and warming nodes get only what a store puts into its replication stream. A store has
//! no setting that disables `set_repl`, and its Lua tables are read-only. So the engine prepends
//! Lua code to the script. That code declares local variables that shadow every name through which
//! the script could reach `set_repl`.

use memchr::memmem;

use crate::lua::include_lua;

/// The Lua names through which a script can reach `set_repl`: the `redis` table and its alias, the
/// table of globals, and the functions that load code.
pub(super) const NAMES: &str = "redis,server,_G,getfenv,load,loadstring";

const REPLACE: &str = include_lua!("replication_guard.lua");

/// A Lua statement, on one line, that assigns safe replacements to [`NAMES`]. `globals` is an
/// expression for the real `_G`.
pub(super) fn assignment(globals: &str) -> String {
    let replace = REPLACE.replace("NAMES", NAMES);
    format!("{NAMES}={replace}(redis,{globals}); ")
}

/// Whether Lua code might reach `redis.set_repl`. Most code only accesses plain fields, as in
/// `redis.call`, and needs no protection. A name inside a comment or a string also counts. Such a
/// false positive only adds needless Lua code.
pub(crate) fn may_reach_set_repl(code: &[u8]) -> bool {
    let is_in_name = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    NAMES.split(',').any(|name| {
        memmem::find_iter(code, name).any(|at| {
            let (before, after) = (&code[..at], &code[at + name.len()..]);
            let is_other_name = before
                .last()
                .into_iter()
                .chain(after.first())
                .any(is_in_name);
            let is_plain_field = matches!(name, "redis" | "server")
                && matches!(after, [b'.', first, ..] if first.is_ascii_alphabetic())
                && !after.starts_with(b".set_repl");
            !is_other_name && !is_plain_field
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_with_plain_fields_goes_without_the_guard() {
        for (code, may_reach) in [
            (
                "return redis.call('GET',payload) or server.LOG_DEBUG",
                false,
            ),
            ("local my_redis,loaded=1", false),
            ("redis.set_repl(0)", true),
            ("redis. set_repl(0)", true),
            ("server.--[[x]]set_repl(0)", true),
            ("local r=redis", true),
            ("return ''.._G.x", true),
        ] {
            assert_eq!(may_reach_set_repl(code.as_bytes()), may_reach, "{code}");
        }
    }
}
