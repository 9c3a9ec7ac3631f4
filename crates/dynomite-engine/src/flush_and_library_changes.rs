//! Writes without keys that the deciding store of every token executes: flushes, and changes of functions.
//!
//! Each token orders and numbers its part like any other write. The parts are not atomic together,
//! so the command is refused beforehand if a part is known to fail.

use bytes::Bytes;
use dynomite_protocol::resp::Request;

use crate::command::Command;
use crate::engine::Engine;
use crate::error_text;
use crate::job_and_merge::{JobPart, Merge};
use crate::output::SessionId;
use crate::peer_abilities::Ability;
use crate::request_plan::{JobOrAnswer, JobPlan};

impl Engine {
    /// Fails with the client's error unless this engine's settings allow the command.
    pub(crate) fn check_flush(&self, command: &Command) -> Result<(), Bytes> {
        if self.settings.allow_flush {
            return Ok(());
        }
        let text = "is refused: it deletes all keys of the ring; to allow it, set allow_flush to \
                    \"true\" in spec.dynomite.settings";
        Err(error_text::about(command.name, text))
    }

    pub(crate) fn plan_flush(
        &mut self,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> JobOrAnswer {
        self.check_flush(command)?;
        self.plan_every_token(id, command, request.raw(), Ability::Flush)
    }

    pub(crate) fn plan_every_token(
        &mut self,
        id: SessionId,
        command: &Command,
        payload: &Bytes,
        ability: Ability,
    ) -> JobOrAnswer {
        let reach = self.reach_of(id, command.access);
        let mut parts: Vec<JobPart> = Vec::new();
        for segment in 0..self.topology.segments() {
            self.check_decider(command.name, segment)?;
            let mut part = self.part(command, payload.clone(), segment, reach);
            part.needs_decider = true;
            if parts.iter().all(|earlier| earlier.home != part.home) {
                parts.push(part);
            }
        }
        if !self.are_served(&parts) {
            let text =
                "was not executed, because a token has no replica in service: try again later";
            return Err(error_text::about(command.name, text));
        }
        self.check_ability(command.name, ability)?;
        self.counters.fragments += parts.len() as u64;
        Ok(JobPlan::new(command, parts, Merge::AllOk))
    }
}
