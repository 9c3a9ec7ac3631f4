//! `FUNCTION`: every token has all libraries.
//!
//! A library is data of a store, unlike a script: followers, copies and backups get it with the keys.
//! So a change is a write at every token, and the engine remembers nothing.

mod dump;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, reply, write};

use crate::command::{Access, Command};
use crate::engine::Engine;
use crate::job_and_merge::Merge;
use crate::output::SessionId;
use crate::peer_abilities::Ability;
use crate::request_plan::JobOrAnswer;
use crate::script_key_guard::{guarded_library, unguarded_library};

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

impl Engine {
    pub(crate) fn plan_function(
        &mut self,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> JobOrAnswer {
        let segment = self.own_segment();
        self.check_decider(command.name, segment)?;
        if command.access == Access::Write {
            let changed = self.libraries_to_send(request)?;
            return self.plan_every_token(id, command, changed.raw(), Ability::Functions);
        }
        if request.arg_is(1, "kill") {
            self.check_ability(command.name, Ability::Functions)?;
            return Ok(self.plan_every_node(command, request));
        }
        let mut plan = self.plan_decided(
            id,
            command,
            request.raw().clone(),
            segment,
            Merge::Libraries,
        );
        plan.parts[0].is_urgent = self.is_urgent(command, request);
        Ok(plan)
    }

    /// A change of libraries in the form that stores get.
    pub(crate) fn libraries_to_send(&self, request: &Request) -> Result<Request, Bytes> {
        let guard = |text: &[u8]| guarded_library(text, self.key_scope());
        let last = request.len() - 1;
        if last < 2 {
            Ok(request.clone())
        } else if request.arg_is(1, "load") {
            Ok(request.with_arg(last, &guard(request.arg(last))))
        } else if request.arg_is(1, "restore") {
            // Peers have the same limit. A request above it would cost their connection.
            let fits = |it: &Vec<u8>| it.len() <= self.settings.max_request_bytes;
            let payload = dump::with_libraries(request.arg(2), guard).filter(fits);
            let payload = payload.ok_or_else(|| write::error_reply(BAD_PAYLOAD))?;
            Ok(request.with_arg(2, &payload))
        } else {
            Ok(request.clone())
        }
    }
}
