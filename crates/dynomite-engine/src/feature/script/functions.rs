//! `FUNCTION`: every token has all libraries.
//!
//! A library is data of a store, unlike a script: followers, copies and backups get it with the keys.
//! So a change is a write at every token, and the engine remembers nothing.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::hash::HashTag;
use dynomite_protocol::resp::{Request, reply, write};

use super::key_guard::{KeyScope, guarded_library, unguarded_library};
use super::{dump, key_scope};
use crate::answer::Merge;
use crate::command::{Access, Command};
use crate::feature::context::Context;
use crate::interface::SessionId;
use crate::job::JobOrAnswer;
use crate::link::Ability;

const BAD_PAYLOAD: &str = "ERR payload version or checksum are wrong, or its libraries exceed \
    8 MiB: send them by FUNCTION LOAD";

/// The answer to `FUNCTION LIST` or `DUMP`, with the libraries as their clients sent them.
pub(crate) fn without_guards(answer: &Bytes) -> Bytes {
    if let Some(payload) = reply::string(answer) {
        let changed = dump::with_libraries(&payload, unguarded_library);
        return changed.map_or_else(|| answer.clone(), |payload| write::bulk_reply(&payload));
    }
    let mut out = BytesMut::with_capacity(answer.len());
    for piece in reply::pieces(answer) {
        match reply::string(&answer.slice_ref(piece)) {
            Some(text) => write::bulk(&mut out, &unguarded_library(&text)),
            None => out.extend_from_slice(piece),
        }
    }
    out.freeze()
}

pub(crate) fn plan_function(
    cx: &Context<'_>,
    id: SessionId,
    command: &Command,
    request: &Request,
) -> JobOrAnswer {
    let segment = cx.ring.own_segment();
    cx.router().check_decider(command.name, segment)?;
    if command.access == Access::Write {
        let changed = libraries_to_send(cx, request)?;
        return cx
            .router()
            .plan_every_token(id, command, changed.raw(), Ability::Functions);
    }
    if request.arg_is(1, "kill") {
        cx.router()
            .check_ability(command.name, Ability::Functions)?;
        return Ok(cx.router().plan_every_node(command, request));
    }
    let mut plan = cx.router().plan_decided(
        id,
        command,
        request.raw().clone(),
        segment,
        Merge::Libraries,
    );
    plan.parts[0].is_urgent = cx.links.is_urgent(command, request);
    Ok(plan)
}

/// The payload of `FUNCTION DUMP`, with the guards that its libraries need in a rack of several nodes.
pub(crate) fn guard_libraries(payload: &[u8], tag: Option<HashTag>) -> Option<Vec<u8>> {
    dump::with_libraries(payload, |text| {
        guarded_library(text, KeyScope::Declared(tag))
    })
}

/// A change of libraries in the form that stores get.
pub(crate) fn libraries_to_send(cx: &Context<'_>, request: &Request) -> Result<Request, Bytes> {
    let guard = |text: &[u8]| guarded_library(text, key_scope(cx));
    let last = request.len() - 1;
    if last < 2 {
        Ok(request.clone())
    } else if request.arg_is(1, "load") {
        Ok(request.with_arg(last, &guard(request.arg(last))))
    } else if request.arg_is(1, "restore") {
        // Peers have the same limit. A request above it would cost their connection.
        let fits = |it: &Vec<u8>| it.len() <= cx.settings.max_request_bytes;
        let payload = dump::with_libraries(request.arg(2), guard).filter(fits);
        let payload = payload.ok_or_else(|| write::error_reply(BAD_PAYLOAD))?;
        Ok(request.with_arg(2, &payload))
    } else {
        Ok(request.clone())
    }
}
