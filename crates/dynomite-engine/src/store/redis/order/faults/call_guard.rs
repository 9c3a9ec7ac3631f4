//! Works around store bugs in which a command replicates nothing, or nothing that a follower can
//! use. A *call guard* is Lua code that intercepts each call of such a command.

use dynomite_protocol::resp::Request;
use memchr::memchr2_iter;

use crate::command::name_in;
use crate::lua::{include_lua, with_guard};
use crate::store::commands;

const REPLACE: &str = include_lua!("call_guard.lua");

#[derive(Debug)]
pub(super) struct CallGuard {
    pub(super) command: &'static str,
    /// Takes a request or a script that contains the command, and returns whether it may trigger
    /// the bug.
    pub(super) is_needed: fn(&[u8]) -> bool,
    /// Whether the guard also covers the command outside scripts. The engine then turns such a
    /// request into a script.
    pub(super) takes_requests: bool,
    /// The Lua code that replaces `BODY` in `call_guard.lua`.
    pub(super) body: &'static str,
}

/// Two lists of guards, one for bugs of the store itself and one for bugs of its modules.
type Guards<'a> = [&'a [CallGuard]; 2];

/// Generates Lua statements that wrap the `redis` table in guards, one for each bug that `text` may
/// trigger. `variable` is the Lua variable that holds the table.
pub(super) fn statements(guards: Guards<'_>, text: &[u8], variable: &str) -> Option<String> {
    let needed = guards
        .into_iter()
        .flatten()
        .filter(|it| (it.is_needed)(text) && contains(text, it.command));
    let statement = |it: &CallGuard| {
        let replace = REPLACE
            .replace("COMMAND", it.command)
            .replace("BODY", it.body);
        format!("{variable}={replace}({variable}); ")
    };
    needed.map(statement).reduce(|all, next| all + &next)
}

/// The guarded script to send to the store in place of a request; `None` if the request needs no
/// guard.
pub(super) fn rewrite(guards: Guards<'_>, payload: &[u8]) -> Option<Request> {
    let name = name_in(payload);
    let is = |command: &str| name.eq_ignore_ascii_case(command.as_bytes());
    let own = guards
        .into_iter()
        .flatten()
        .find(|it| it.takes_requests && is(it.command));
    let guards = own
        .map(|it| [std::slice::from_ref(it), &[]])
        .or(is("eval").then_some(guards))?;
    let statements = statements(guards, payload, "redis")?;
    let guard = format!("local redis=redis {statements}local server=redis; ");
    let request = commands(payload).next()?;
    if own.is_some() {
        // Use RESP3 for `VADD`, because its boolean answer passes through Lua only in RESP3. Keep
        // other commands in RESP2, because in RESP3 a null would truncate a list.
        let protocol = if is("vadd") { "redis.setresp(3) " } else { "" };
        let script = guard + protocol + "return redis.pcall(unpack(ARGV))";
        let head = [b"EVAL", script.as_bytes(), b"0"].into_iter();
        return Some(Request::from_args(
            &head.chain(request.args_from(0)).collect::<Vec<_>>(),
        ));
    }
    Some(request.with_arg(1, &with_guard(request.arg(1), &guard)))
}

pub(super) fn contains(text: &[u8], word: &str) -> bool {
    after_each(text, word).next().is_some()
}

/// The rest of `text` after each occurrence of `word`, ignoring case.
pub(super) fn after_each<'a>(text: &'a [u8], word: &'a str) -> impl Iterator<Item = &'a [u8]> {
    let first = word.as_bytes()[0];
    memchr2_iter(first, first.to_ascii_uppercase(), text).filter_map(|at| {
        let (head, rest) = text[at..].split_at_checked(word.len())?;
        head.eq_ignore_ascii_case(word.as_bytes()).then_some(rest)
    })
}
