//! Routes the `FUNCTION` commands so that the stores of every token have all function libraries.
//!
//! Unlike a script, a library is part of a store's data: followers, full copies and backups get it
//! together with the keys. So a change of a library is a write at every token, and the engine
//! caches nothing.

use bytes::Bytes;
use dynomite_protocol::rdb::Dump;
use dynomite_protocol::resp::{Request, write};

use super::key_scope;
use crate::answer::Merge;
use crate::command::{Access, Command};
use crate::feature::context::Context;
use crate::guard::{guarded_dump, guarded_library};
use crate::interface::SessionId;
use crate::job::JobOrAnswer;
use crate::link::Ability;

const BAD_PAYLOAD: &str = "ERR DUMP payload version or checksum are wrong";

const LARGE_PAYLOAD: &str = "ERR Dynomite: the payload's libraries are damaged, or exceed 8 MiB: \
    send them by FUNCTION LOAD";

pub(crate) fn plan_function(
    cx: &Context<'_>,
    id: SessionId,
    command: &Command,
    request: &Request,
) -> JobOrAnswer {
    let router = cx.router();
    let segment = cx.ring.own_segment();
    router.check_decider(command.name, segment)?;
    if command.access == Access::Write {
        let changed = libraries_to_send(cx, request)?;
        return router.plan_every_token(id, command, changed.raw(), Ability::Functions);
    }
    if request.arg_is(1, "kill") {
        router.check_ability(command.name, Ability::Functions)?;
        return Ok(router.plan_every_node(command, request));
    }
    let payload = request.raw().clone();
    let mut plan = router.plan_decided(id, command, payload, segment, Merge::Libraries);
    plan.parts[0].is_urgent = cx.links.is_urgent(command, request);
    Ok(plan)
}

/// Rewrites a `FUNCTION LOAD` or `FUNCTION RESTORE` for the stores. It adds a *guard* to each
/// library, which is Lua code that checks which keys and databases the library accesses.
pub(crate) fn libraries_to_send(cx: &Context<'_>, request: &Request) -> Result<Request, Bytes> {
    let scope = key_scope(cx);
    let last = request.len() - 1;
    if last < 2 {
        Ok(request.clone())
    } else if request.arg_is(1, "load") {
        Ok(request.with_arg(last, &guarded_library(request.arg(last), scope)))
    } else if request.arg_is(1, "restore") {
        // Check the size again, because the added guards make the payload larger. Peers have the
        // same size limit, and would close the connection at a larger request.
        let fits = |it: &Vec<u8>| it.len() <= cx.settings.max_request_bytes;
        let payload = guarded_dump(request.arg(2), scope).filter(fits);
        let payload = payload.ok_or_else(|| {
            write::error_reply(Dump::of(request.arg(2)).map_or(BAD_PAYLOAD, |_| LARGE_PAYLOAD))
        })?;
        Ok(request.with_arg(2, &payload))
    } else {
        Ok(request.clone())
    }
}
