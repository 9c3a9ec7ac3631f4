//! Translates the database numbers that a script or a function uses into the store's database
//! numbers.
//!
//! The engine keeps its own keys in the store's databases 1 and 2. An untranslated `SELECT 1` would
//! reach those keys.

use dynomite_protocol::database::{Database, DatabaseSet};
use memchr::memmem;

use crate::command::is_definition;
use crate::lua::include_lua;

const CHECKS: &str = include_lua!("database_guard.lua");

/// The commands that the added Lua code ([`CHECKS`]) inspects when a script calls them. It also
/// inspects the commands of the Search module.
const CHECKED: [&str; 6] = ["select", "move", "copy", "swapdb", "flushdb", "flushall"];

/// Which databases a script or a function may use and flush.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DatabaseScope {
    /// The code may use and flush every database.
    All,
    /// The ring has the Search module. The code may use only database 0, and may not call any
    /// command of that module.
    BesideIndexes,
    Limited {
        start: Database,
        reaches_zero: bool,
        may_flush: DatabaseSet,
        may_flush_all: bool,
    },
}

impl DatabaseScope {
    /// Lua statements, on one line, that replace `redis` and `server` with wrappers that enforce
    /// this scope.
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

/// Formats the fields of a Lua table, as `[database]=value,` for each database that has a value.
fn fields(value: impl Fn(Database) -> Option<u32>) -> String {
    let fields = Database::all().filter_map(|it| Some(format!("[{it}]={},", value(it)?)));
    fields.collect()
}

/// Whether Lua code may call a command that selects or flushes databases, or another command that
/// must be checked. This looks only at direct calls. Code that [may reach
/// `set_repl`](super::may_reach_set_repl) can also call indirectly, and needs the checks too.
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

/// The command name, if the arguments of a call begin with a string literal, as in `('GET',`.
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
