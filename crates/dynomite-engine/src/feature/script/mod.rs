//! Routes scripts and functions, and adds *guards* to them: Lua code that checks which keys and
//! databases they access.
//!
//! | files | contents |
//! |---|---|
//! | `mod`, `cache` | scripts, including calls by digest |
//! | `functions` | libraries of functions |

mod cache;
mod functions;

use bytes::Bytes;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::{Request, write};

use super::context::Context;
use crate::command::{Command, Keys};
use crate::error_text::wrong_arity;
use crate::guard::{DatabaseScope, KeyScope, guarded, may_call_for_databases, may_reach_set_repl};
use crate::interface::SessionId;
use crate::job::JobOrAnswer;
use crate::route::Reach;
use crate::session::Mode;
use crate::{command, error_text};

pub(crate) use self::cache::Scripts;
pub(crate) use self::functions::{libraries_to_send, plan_function};

impl Scripts {
    pub(crate) fn plan(
        &mut self,
        cx: &mut Context<'_>,
        command: &'static Command,
        request: &Request,
        reach: Reach,
    ) -> JobOrAnswer {
        let has_keys = request.number(2) != Some(0);
        let segment = if has_keys {
            let found = command::keys_of(Keys::Counted(2), request)
                .ok_or_else(|| command::key_error(command, request))?;
            cx.router()
                .common_segment(request, &found)?
                .ok_or_else(|| script_spans_nodes(cx))?
        } else {
            let name = format!("{} with 0 keys", command.name);
            let segment = cx.router().keyless_segment();
            cx.router().check_decider(&name, segment)?;
            segment
        };
        if command.needs_decider {
            cx.router().check_decider(command.name, segment)?;
        }
        let changed = if let Some(id) = reach.client {
            self.script_to_send(cx, id, command, request)?
        } else if is_digest(command) {
            // This request comes from another datacenter, which never resends it. So pass an
            // unknown digest on instead of answering `NOSCRIPT`, because some store may know the
            // script.
            self.spelled_out(request)
        } else {
            self.learn(request.arg(1), false);
            None
        };
        let mut plan =
            cx.router()
                .plan_one(command, changed.as_ref().unwrap_or(request), segment, reach);
        plan.parts[0].needs_decider = !has_keys || command.needs_decider;
        Ok(plan)
    }

    /// Rewrites a client's script call for the stores. It turns `EVALSHA` into `EVAL`, and adds Lua
    /// code that checks what the script accesses. Returns `None` if the request needs no change.
    pub(super) fn script_to_send(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> Result<Option<Request>, Bytes> {
        // Leave `FCALL` unchanged, because the engine added its access checks when the function's
        // library was loaded.
        if command.name.starts_with("fcall") {
            return Ok(None);
        }
        if cx.sessions.set_mode(id, Mode::RefusedDebugger, false) {
            // Executed: no. Debug the script on a server outside the ring. To run it on the ring
            // without the debugger, send it again.
            let text = "ERR Dynomite: COMMAND was not executed, because SCRIPT DEBUG was refused: debug the script at a \
                        store outside the ring";
            return Err(error_text::about(command.name, text));
        }
        let spelled_out = if is_digest(command) {
            let known = self.spelled_out(request);
            Some(known.ok_or_else(|| error_text::reply(error_text::NO_SCRIPT))?)
        } else {
            self.learn(request.arg(1), false);
            None
        };
        let request = spelled_out.as_ref().unwrap_or(request);
        let is_indirect = may_reach_set_repl(request.arg(1));
        let scope = match script_scope(cx) {
            KeyScope::Databases(_) if !is_indirect && !may_call_for_databases(request.arg(1)) => {
                KeyScope::All
            }
            scope => scope,
        };
        let start = (cx.database, matches!(scope, KeyScope::Databases(_)));
        let sandboxed = cx
            .users
            .sandboxed(cx.settings, cx.catalog, id, start, request)?;
        // Hide `redis.set_repl` from the script, unless the sandbox for a restricted user hides it
        // already.
        let hides_set_repl = sandboxed.is_none() && is_indirect;
        let request = sandboxed.as_ref().unwrap_or(request);
        Ok(guarded(request, scope, hides_set_repl)
            .or(sandboxed)
            .or(spelled_out))
    }

    /// Handles a `SCRIPT` command, and sends it to every node. Every engine caches the scripts that
    /// it sees. The stores get the scripts too, because older engines forward `EVALSHA` unchanged.
    /// A script is not data, so a node that misses the command has not missed a write.
    pub(super) fn plan_everywhere(
        &mut self,
        cx: &Context<'_>,
        command: &'static Command,
        request: &Request,
    ) -> JobOrAnswer {
        if request.arg_is(1, "exists") {
            if request.len() == 2 && !cx.catalog.wording().is_before_redis_7() {
                return Err(wrong_arity(command.name));
            }
            return Err(self.exist(request));
        }
        self.heed(request)?;
        Ok(cx.router().plan_every_node(command, request))
    }
}

/// Remembers that a client's `SCRIPT DEBUG` was refused, so that its next script is refused too.
/// `redis-cli --ldb` ignores the first refusal, and its user expects the debugger to undo the
/// script's writes.
pub(super) fn note_refused_debugger(cx: &mut Context<'_>, id: SessionId, request: &Request) {
    if request.arg_is(0, "script") && request.arg_is(1, "debug") {
        let is_on = request.arg_is(2, "yes") || request.arg_is(2, "sync");
        cx.sessions.set_mode(id, Mode::RefusedDebugger, is_on);
    }
}

fn script_scope(cx: &Context<'_>) -> KeyScope {
    if cx.database.is_zero() {
        return key_scope(cx);
    }
    let (router, reaches_zero) = (cx.router(), !cx.ring.is_spread());
    KeyScope::Databases(DatabaseScope::Limited {
        start: cx.database,
        reaches_zero,
        may_flush: Database::all().filter(|it| router.may_flush(*it)).collect(),
        may_flush_all: reaches_zero && cx.settings.allow_flush,
    })
}

/// The keys and databases that Lua code may access if it can start in database 0. That applies to
/// every function, and to scripts called from database 0. With one node in each rack, such code can
/// flush databases whatever the settings say, as in older releases.
fn key_scope(cx: &Context<'_>) -> KeyScope {
    if cx.ring.is_spread() {
        KeyScope::Declared(cx.settings.placement.hash_tag)
    } else if cx.catalog.has_search() {
        KeyScope::Databases(DatabaseScope::BesideIndexes)
    } else if cx.ring.first_group().is_some() {
        KeyScope::Databases(DatabaseScope::All)
    } else {
        KeyScope::All
    }
}

/// The error for a script whose keys are on several nodes. It begins with the same text as in
/// Netflix's Dynomite.
fn script_spans_nodes(cx: &Context<'_>) -> Bytes {
    let advice = cx.router().hash_tag_advice();
    // Executed: no. Give the keys a common hash tag, as in `{tag}:key`, or keep them in one of the
    // databases 1 to 15.
    write::error_reply(&format!(
        "ERR Dynomite: Keys in the script cannot span multiple nodes{advice}"
    ))
}

pub(super) fn is_digest(command: &Command) -> bool {
    command.name.starts_with("evalsha")
}
