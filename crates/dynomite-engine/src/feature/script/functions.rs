//! `FUNCTION`: every token has all libraries.
//!
//! A library is data of a store, unlike a script: followers, copies and backups get it with the keys.
//! So a change is a write at every token, and the engine remembers nothing.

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

/// A change of libraries in the form that stores get.
pub(crate) fn libraries_to_send(cx: &Context<'_>, request: &Request) -> Result<Request, Bytes> {
    let scope = key_scope(cx);
    let last = request.len() - 1;
    if last < 2 {
        Ok(request.clone())
    } else if request.arg_is(1, "load") {
        Ok(request.with_arg(last, &guarded_library(request.arg(last), scope)))
    } else if request.arg_is(1, "restore") {
        // Peers have the same limit. A request above it would cost their connection.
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
