//! Keeps a script or a function away from keys that may be on other nodes.
//!
//! A store executes whatever a script calls. A key that belongs to another node would be read as
//! missing, or written where no client finds it. So the engine prepends a *guard* to the script, a
//! Lua statement that checks the keys of each call. The statement from `replication_guard` comes
//! after it.

use dynomite_protocol::hash::HashTag;
use dynomite_protocol::resp::Request;

use super::database_guard::{DatabaseScope, may_call_for_databases};
use super::replication_guard::{NAMES, assignment, may_reach_set_repl};
use crate::lua::{include_lua, with_guard};
use crate::store::library_corrections;

/// The template of the guard that is prepended to a script. It is a single line, so that Lua's own
/// errors keep their line numbers. The store reports a failed `redis.call` at the guard's line.
const SCRIPT: &str = "local redis,server=redis do local R=redis CHECKS end ";

const CHECKS: &str = include_lua!("key_guard.lua");

const LIBRARY: &str = include_lua!("library.lua");

/// `BEGIN` and `END` are Lua comments that enclose the guard of a library. Do not change them:
/// later releases must still find the guards in stored libraries.
const BEGIN: &[u8] = b"--[[dynomite guard]]";

const END: &[u8] = b"--[[end of dynomite guard]]";

/// A Lua expression that is true if a function runs in database 0. No command returns the current
/// database, so this tries to `MOVE` a key that does not exist to database 0. Only in database 0
/// does that fail with "source and destination objects are the same".
const FUNCTION_IS_IN_ZERO: &str =
    r"(function(r) return r~=0 and r.err:find('same') end)(R.pcall('MOVE','\0dynomite:none',0))";

/// The Lua statements that check keys. `is_in_zero` is a Lua expression that is true if the code
/// runs in database 0.
fn checks(tag: Option<HashTag>, is_in_zero: &str) -> String {
    let hashed = tag.map_or_else(
        || "return k".to_owned(),
        |HashTag { open, close }| {
            format!(
                "local a=k:find('\\{open}',1,true) local b=a and k:find('\\{close}',a+1,true) \
                 return b and b>a+1 and k:sub(a+1,b-1) or k"
            )
        },
    );
    CHECKS
        .replace("HASHED", &hashed)
        .replace("IS_IN_ZERO", is_in_zero)
}

/// Splits a Lua library into its first line (`#!lua …`) and the rest.
fn split_library(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let is_lua = text.get(..5)?.eq_ignore_ascii_case(b"#!lua");
    let end = text.iter().position(|&byte| is_lua && byte == b'\n')?;
    Some(text.split_at(end + 1))
}

/// The keys that a script or a function may touch.
#[derive(Debug, Clone, Copy)]
pub(crate) enum KeyScope {
    /// Any key, so the calls need no check.
    All,
    /// Any key of these databases. Each of them is stored entirely on one node.
    Databases(DatabaseScope),
    /// Only the declared keys, and keys with the same hash tags.
    Declared(Option<HashTag>),
}

/// Returns a function library with added Lua code (a *guard*). The guard gives the library's
/// functions the same checks of keys and databases as a [`guarded`] script.
pub(crate) fn guarded_library(text: &[u8], scope: KeyScope) -> Vec<u8> {
    let text = unguarded_library(text);
    let Some((first_line, code)) = split_library(&text) else {
        return text;
    };
    let hides_set_repl = may_reach_set_repl(code);
    // Add the workarounds for store bugs now, when the library is loaded. For a script the leader
    // adds them at each execution, but it never sees the code of a function.
    let correction = library_corrections(code, "R");
    let mut statements = match scope {
        KeyScope::Declared(tag) => checks(tag, FUNCTION_IS_IN_ZERO),
        KeyScope::Databases(scope) if hides_set_repl || may_call_for_databases(code) => {
            scope.checks()
        }
        _ if hides_set_repl || correction.is_some() => "redis=R server=R".to_owned(),
        _ => return text,
    };
    if hides_set_repl {
        statements = format!("{statements} {}", assignment("dynomite_globals()"));
    }
    if let Some(correction) = correction {
        statements = format!("{correction}{statements}");
    }
    let guard = LIBRARY
        .replace("NAMES", NAMES)
        .replace("CHECKS", &statements);
    [first_line, BEGIN, guard.as_bytes(), b" ", END, code].concat()
}

/// Removes the Lua checks that the engine has added, and returns the library as the client sent it.
pub(super) fn unguarded_library(text: &[u8]) -> Vec<u8> {
    let without_guard = || {
        let (first_line, code) = split_library(text)?;
        let code = code.strip_prefix(BEGIN)?;
        let end = code.windows(END.len()).position(|it| it == END)?;
        Some([first_line, &code[end + END.len()..]].concat())
    };
    without_guard().unwrap_or_else(|| text.to_vec())
}

/// Returns the `EVAL` request with Lua checks prepended to its script. Returns `None` if the script
/// needs no checks.
pub(crate) fn guarded(request: &Request, scope: KeyScope, hides_set_repl: bool) -> Option<Request> {
    let mut guard = match scope {
        KeyScope::Declared(tag) => SCRIPT.replace("CHECKS", &checks(tag, "true")),
        KeyScope::Databases(scope) => SCRIPT.replace("CHECKS", &scope.checks()),
        KeyScope::All if hides_set_repl => String::new(),
        KeyScope::All => return None,
    };
    if hides_set_repl {
        guard = format!("{guard}local {}", assignment("_G"));
    }
    Some(request.with_arg(1, &with_guard(request.arg(1), &guard)))
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::database::{Database, DatabaseSet};

    use super::*;
    use crate::limits::{MAX_GROWTH, MAX_SCRIPT_BYTES};

    #[test]
    fn the_guard_is_one_line_and_fits_the_room_that_peers_leave() {
        let (open, close) = (b'{', b'}');
        assert_fits(KeyScope::Declared(Some(HashTag { open, close })));
        assert_fits(KeyScope::Databases(DatabaseScope::Limited {
            start: Database::ZERO,
            reaches_zero: false,
            may_flush: DatabaseSet::ALL,
            may_flush_all: false,
        }));
    }

    fn assert_fits(scope: KeyScope) {
        let script = guarded(&Request::from_args(&["EVAL", ""]), scope, true).unwrap();
        let library = guarded_library(b"#!lua\n_G vadd", scope);
        // Check that the added Lua code fits into `MAX_GROWTH`, the most that the engine may add to
        // a request. An `EVALSHA` may already have grown by a whole cached script, so a script's
        // checks may use only the rest. A library's checks may use all of it.
        for (guard, room) in [
            (script.arg(1), MAX_GROWTH - MAX_SCRIPT_BYTES),
            (&library[6..], MAX_GROWTH),
        ] {
            assert!(!guard.contains(&b'\n'));
            assert!(guard.len() + 128 < room);
        }
    }
}
