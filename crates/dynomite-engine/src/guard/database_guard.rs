//! Gives a script or a function the clients' numbers of databases.
//!
//! A store has the engine's own keys in its databases 1 and 2, where an unchanged `SELECT 1` would lead.

use dynomite_protocol::database::{Database, DatabaseSet};
use memchr::memmem;

use crate::command::is_definition;
use crate::lua::include_lua;

const CHECKS: &str = include_lua!("database_guard.lua");

/// The commands that [`CHECKS`] looks at, beside those of the module Search.
const CHECKED: [&str; 6] = ["select", "move", "copy", "swapdb", "flushdb", "flushall"];

/// What code may do with databases.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DatabaseScope {
    /// It may use and flush each database.
    All,
    /// It has only database 0, and no command of the module Search.
    BesideIndexes,
    Limited {
        start: Database,
        reaches_zero: bool,
        may_flush: DatabaseSet,
        may_flush_all: bool,
    },
}

impl DatabaseScope {
    /// Statements in one line that replace `redis` and `server`.
    pub(super) fn checks(self) -> String {
        let limits = match self {
            Self::All | Self::BesideIndexes => "0,0".to_owned(),
            Self::Limited {
                start,
                reaches_zero,
                may_flush,
                may_flush_all,
            } => {
                let flushes = fields(|it| may_flush.contains(it).then_some(1));
                let first = u8::from(!reaches_zero);
                format!("{start},{first},{{all={may_flush_all},{flushes}}}")
            }
        };
        let places = fields(|it| it.is_renumbered().then(|| it.in_store().0));
        let last = match self {
            Self::BesideIndexes => 0,
            _ => Database::COUNT - 1,
        };
        format!("local places,last,here,first,flushes={{{places}}},{last},{limits} {CHECKS}")
    }
}

/// The fields of a table in Lua, for the databases that have a value.
fn fields(value: impl Fn(Database) -> Option<u32>) -> String {
    let fields = Database::all().filter_map(|it| Some(format!("[{it}]={},", value(it)?)));
    fields.collect()
}

/// Whether code may call a command that the guard checks. Code that
/// [may reach `set_repl`](super::may_reach_set_repl) has further ways to call, and needs the guard too.
pub(crate) fn may_call_for_databases(code: &[u8]) -> bool {
    let is_checked = |name: &[u8]| {
        let name = name.to_ascii_lowercase();
        name.starts_with(b"ft.")
            || is_definition(&name)
            || CHECKED.iter().any(|it| name == it.as_bytes())
    };
    memmem::find_iter(code, "call").any(|at| {
        matches!(code[..at], [.., b'.'] | [.., b'.', b'p'])
            && literal_command(&code[at + "call".len()..]).is_none_or(is_checked)
    })
}

/// The name in arguments that begin like `('GET',`.
fn literal_command(arguments: &[u8]) -> Option<&[u8]> {
    let inner = arguments.trim_ascii_start().strip_prefix(b"(")?;
    let [quote @ (b'\'' | b'"'), text @ ..] = inner.trim_ascii_start() else {
        return None;
    };
    let is_in_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"._".contains(byte);
    let (name, rest) = text.split_at(text.iter().take_while(is_in_name).count());
    let rest = rest.strip_prefix(&[*quote])?.trim_ascii_start();
    matches!(rest, [b',' | b')', ..]).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_with_literal_harmless_names_go_without_the_guard() {
        for (code, may_call) in [
            ("redis.call('LMOVE',a,'select') pcall(f) -- copy", false),
            ("server.pcall (\n \"time\" )", false),
            ("redis.call('GET',a) redis.pcall('Select',1)", true),
            ("redis.call('sel'..'ect',1)", true),
            ("redis.call('\\115elect',1)", true),
            ("redis.call(ARGV[1])", true),
            ("redis.call('Ft.Create',a)", true),
            ("redis.call'flushdb'", true),
            ("local rcall = redis.call", true),
        ] {
            assert_eq!(may_call_for_databases(code.as_bytes()), may_call, "{code}");
        }
        assert!(CHECKS.contains(&format!("' {} '", CHECKED.join(" ").to_uppercase())));
    }
}
