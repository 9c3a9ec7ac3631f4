//! Gives the replication code access to the lower layers of the engine, such as connections and
//! settings.

use std::time::Duration;

use bytes::Bytes;

use crate::command::Catalog;
use crate::error_text;
use crate::interface::{Counters, Now, Settings};
use crate::job::Jobs;
use crate::link::{Links, PartId};
use crate::ring::Ring;
use crate::session::Sessions;

/// The state that the replication code borrows from the engine while it handles one event.
pub(crate) struct Context<'a> {
    pub now: Now,
    /// The request timeout.
    pub timeout: Duration,
    pub settings: &'a Settings,
    pub catalog: &'a Catalog,
    pub ring: &'a Ring,
    pub links: &'a mut Links,
    pub sessions: &'a mut Sessions,
    pub jobs: &'a mut Jobs,
    pub counters: &'a mut Counters,
}

/// Read-only access to the lower layers, for status reports.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub settings: &'a Settings,
    pub catalog: &'a Catalog,
    pub ring: &'a Ring,
    pub links: &'a Links,
    pub sessions: &'a Sessions,
}

impl Context<'_> {
    pub(super) fn view(&self) -> View<'_> {
        View {
            settings: self.settings,
            catalog: self.catalog,
            ring: self.ring,
            links: self.links,
            sessions: self.sessions,
        }
    }

    pub(super) fn finish_part(&mut self, part: PartId, answer: Bytes) {
        self.jobs.finish_part(self.now, part, answer, self.counters);
    }

    pub(super) fn fail_part(&mut self, part: PartId, error: &'static [u8]) {
        self.finish_part(part, error_text::reply(error));
    }

    /// Whether the node is shutting down, and all its clients have received their answers.
    pub(super) fn is_leaving(&self) -> bool {
        self.sessions.have_clients_finished() && self.jobs.of_clients() == 0
    }
}
