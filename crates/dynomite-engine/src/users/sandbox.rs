//! Enforces a user's ACL rules inside scripts.
//!
//! A store executes every script with all permissions, because all clients share its connection. So
//! the engine prepends statements that replace `redis` with a table that checks each call. Unlike
//! the checks of `key_guard`, these checks must withstand a script that tries to get around them:
//!
//! * Lua reaches a global only by its name. Locals shadow each name that leads to the table of
//!   globals, or that loads code. The script follows at the top level, so it cannot leave the scope
//!   of these locals.
//! * If a store has a global that is not listed here, it refuses to run sandboxed scripts.
//! * The checks use only functions from tables that a script cannot change, and no string methods.
//! * Stores before Redis 7 paste a script into a function, which the script could close with `end`.
//!   The sandbox uses `...`, which does not compile there, so such stores run no sandboxed script.
//! * The checks ask the store for the keys of each call, which it finds as for its own ACL users.
//!   If anything is unclear, the call is refused.

use std::fmt::Write as _;

use bytes::Bytes;
use dynomite_protocol::acl::{AclCommand, KeyUse, Selector, User};
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::{Request, write};

use super::Users;
use super::accounts::Rights;
use super::key_use::reads_all_keys;
use super::permission::{NO_LOGIN, allows_unlisted};
use crate::command::{Access, Catalog, Command, glob};
use crate::interface::{SessionId, Settings};
use crate::lua::include_lua;

/// The Lua globals that the sandbox hides from a script.
const HIDDEN: &str = "_G,getfenv,setfenv,load,loadstring,newproxy,\
    __redis__err__handler,__server__err__handler";

/// The Lua globals that the sandbox replaces with its own versions. `getmetatable` is among them,
/// because all scripts share the metatable of strings.
const REPLACED: &str = "redis,server,getmetatable";

/// The Lua globals that a script may use freely, because they lead to no other global.
const HARMLESS: &str = "ARGV,KEYS,_VERSION,assert,bit,cjson,cmsgpack,collectgarbage,coroutine,error,\
    gcinfo,ipairs,math,next,os,pairs,pcall,rawequal,rawget,rawset,select,setmetatable,string,struct,\
    table,tonumber,tostring,type,unpack,xpcall";

const CHECKS: &str = include_lua!("sandbox.lua");

const OLD_STORE: &str = "NOPERM Dynomite: scripts cannot be held to the rules of a user before Redis \
    7: use a newer store, or a user with `~* &* +@all` and no `db=`";

const TOO_LARGE: &str = "ERR Dynomite: the script and the rules of its user are larger than \
    max_request_bytes: raise it in dynomite.settings, or send less";

const NO_FUNCTIONS: &str = "NOPERM Dynomite: only a user with `~* &* +@all` and no `db=` may call or change \
    functions, because they run with all permissions: use EVAL, or such a user";

/// Returns an error if the command calls or changes Redis functions. A restricted user may not do
/// that, because the engine cannot enforce ACL rules inside a function.
pub(super) fn function_objection(command: &Command) -> Option<String> {
    let changes = command.name == "function" && command.access == Access::Write;
    (changes || matches!(command.name, "fcall" | "fcall_ro")).then(|| NO_FUNCTIONS.to_owned())
}

fn quoted(bytes: &[u8]) -> String {
    let mut out = String::from("'");
    for &byte in bytes {
        if byte.is_ascii_graphic() && !b"'\\".contains(&byte) {
            out.push(char::from(byte));
        } else {
            // Ignore the result, because writing to a `String` cannot fail.
            let _ = write!(out, "\\{byte:03}");
        }
    }
    out + "'"
}

/// Translates a Redis glob pattern to a Lua pattern; `None` if the pattern can never match.
fn lua_pattern(mut pattern: &[u8]) -> Option<Vec<u8>> {
    let escaped = |byte: u8| {
        let escape = byte.is_ascii_punctuation().then_some(b'%');
        escape.into_iter().chain([byte])
    };
    let mut out = vec![b'^'];
    while !pattern.is_empty() {
        if let [b'*', rest @ ..] = pattern {
            out.extend(b".*");
            pattern = rest;
            continue;
        }
        let (inside, outside): (Vec<u8>, Vec<u8>) =
            (0..=u8::MAX).partition(|byte| glob::step(pattern, *byte).is_some());
        pattern = glob::step(pattern, *inside.first()?)?;
        // Never write a NUL, because it would end the Lua pattern. ACL rules contain no NUL, so
        // only a negated character class can match one. Write such a class in negated form in Lua
        // too.
        let (start, members): (&[u8], _) = match (&inside[..], &outside[..]) {
            (_, []) => (b".", outside),
            ([_], _) => (b"", inside),
            ([0, ..], _) => (b"[^", outside),
            _ => (b"[", inside),
        };
        out.extend(start);
        out.extend(members.into_iter().flat_map(escaped));
        out.extend(start.starts_with(b"[").then_some(b']'));
    }
    out.push(b'$');
    Some(out)
}

/// Renders ACL rules as a Lua list of `{pattern, reads, writes}` tables.
fn lua_rules<'a>(rules: impl Iterator<Item = (&'a String, KeyUse)>) -> String {
    let rules = rules.filter_map(|(pattern, right)| {
        let pattern = quoted(&lua_pattern(pattern.as_bytes())?);
        let [reads, writes] = [KeyUse::Read, KeyUse::Write].map(|it| right.covers(it));
        Some(format!("{{{pattern},{reads},{writes}}}"))
    });
    format!("{{{}}}", rules.collect::<Vec<_>>().join(","))
}

/// Renders an ACL selector as a Lua table. A missing field allows everything.
fn lua_selector(selector: &Selector, catalog: &Catalog) -> String {
    let mut fields = vec![format!("reads_all={}", reads_all_keys(selector))];
    if !selector.has_all_commands() {
        let of_store = catalog.of_store().filter(|it| {
            AclCommand::named(it.name.as_bytes()).is_none() && allows_unlisted(selector, it)
        });
        let names = selector
            .allowed_names()
            .into_iter()
            .chain(of_store.map(|it| it.name.to_owned()));
        let names: Vec<String> = names.filter(|name| !name.contains(',')).collect();
        let list = format!(",{},", names.join(","));
        fields.push(format!("commands={}", quoted(list.as_bytes())));
    }
    if !selector.has_all_keys() {
        let rules = selector.keys().iter().map(|it| (&it.pattern, it.right));
        fields.push(format!("keys={}", lua_rules(rules)));
    }
    if !selector.has_all_channels() {
        let rules = selector.channels().iter().map(|it| (it, KeyUse::Touch));
        fields.push(format!("channels={}", lua_rules(rules)));
    }
    if !selector.has_all_databases() {
        let allowed = Database::all().filter(|it| selector.allows_database(*it));
        let numbers: Vec<String> = allowed.map(|it| it.to_string()).collect();
        fields.push(format!("databases=',{},'", numbers.join(",")));
    }
    format!("{{{}}}", fields.join(","))
}

/// Generates the Lua code that enforces a user's ACL rules in a script. It is a single line, so
/// that the line numbers in the script's errors stay correct.
fn sandbox_of(user: &User, catalog: &Catalog) -> String {
    let selectors: Vec<String> = user
        .selectors()
        .map(|it| lua_selector(it, catalog))
        .collect();
    let (name, selectors) = (quoted(user.name.as_bytes()), selectors.join(","));
    format!(
        "local user,selectors={name},{{{selectors}}} \
         local globals=',{HARMLESS},{REPLACED},{HIDDEN},' {CHECKS}"
    )
}

/// The length of a script's first line if it is a shebang such as `#!lua flags=no-writes`, and 0
/// otherwise. The sandbox's code is inserted after that line. Any other kind of `#!` line ends up
/// after the sandbox's code, and causes a syntax error there.
fn first_line(script: &[u8]) -> usize {
    let Some(rest) = script.strip_prefix(b"#!lua") else {
        return 0;
    };
    let is_plain = |byte: &&u8| byte.is_ascii_alphabetic() || b" \t\r=,-".contains(byte);
    let flags = rest.iter().take_while(is_plain).count();
    if rest.first().is_some_and(u8::is_ascii_whitespace) && rest.get(flags) == Some(&b'\n') {
        script.len() - rest.len() + flags + 1
    } else {
        0
    }
}

impl Users {
    /// Rewrites an `EVAL` so that its script is limited to the client's permissions. Returns `None`
    /// if the client has all permissions.
    ///
    /// The script starts in `database`. It may refer to another database only if `is_translated` is
    /// set. That means that other injected Lua code maps clients' database numbers to the store's.
    pub(crate) fn sandboxed(
        &self,
        settings: &Settings,
        catalog: &Catalog,
        id: SessionId,
        (database, is_translated): (Database, bool),
        request: &Request,
    ) -> Result<Option<Request>, Bytes> {
        let account = match self.rights_of(id) {
            Rights::All => return Ok(None),
            Rights::Of(account) => account,
            Rights::None => return Err(write::error_reply(NO_LOGIN)),
        };
        if catalog.wording().is_before_redis_7() {
            return Err(write::error_reply(OLD_STORE));
        }
        let sandbox = account
            .sandbox
            .get_or_init(|| sandbox_of(&account.user, catalog));
        let start = format!(
            "local {REPLACED},{HIDDEN}=(function() local here,translated='{database}',{is_translated} "
        );
        let (first_line, code) = request.arg(1).split_at(first_line(request.arg(1)));
        let script = [
            first_line,
            start.as_bytes(),
            sandbox.as_bytes(),
            b" end)(...); ",
            code,
        ]
        .concat();
        let request = request.with_arg(1, &script);
        // Refuse a request that the added code has made too large, because a peer that received it
        // would close the connection.
        if request.raw().len() > settings.max_request_bytes {
            return Err(write::error_reply(TOO_LARGE));
        }
        Ok(Some(request))
    }
}
