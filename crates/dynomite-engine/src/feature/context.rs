//! The lower-level components of the engine that a feature may use.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::database::Database;
use dynomite_protocol::hidden::Hidden;
use dynomite_protocol::resp::Request;

use crate::command::{Access, Catalog};
use crate::interface::{Counters, LinkId, Now, SessionId, Settings};
use crate::job::{JobPlan, Jobs, RequestPlan};
use crate::link::{Asker, Links, Notice};
use crate::replicate;
use crate::replicate::Replication;
use crate::ring::Ring;
use crate::route::Router;
use crate::session::Sessions;
use crate::users::Users;

/// The components that the engine lends to a feature for one event.
pub(crate) struct Context<'a> {
    pub now: Now,
    /// The database of the request that is being planned.
    pub database: Database,
    /// How long a request may take.
    pub timeout: Duration,
    pub settings: &'a Settings,
    pub catalog: &'a Catalog,
    pub ring: &'a Ring,
    pub links: &'a mut Links,
    pub sessions: &'a mut Sessions,
    /// The key, or the store's answer, that made the last failed move of a key range stop.
    pub move_obstacle: Option<&'a Hidden<Bytes>>,
    pub users: &'a mut Users,
    pub jobs: &'a mut Jobs,
    pub replication: &'a mut Replication,
    pub counters: &'a mut Counters,
}

impl Context<'_> {
    pub(super) fn router(&self) -> Router<'_> {
        Router {
            database: self.database,
            settings: self.settings,
            catalog: self.catalog,
            ring: self.ring,
            links: self.links,
            sessions: self.sessions,
            replication: self.replication,
        }
    }

    /// The replication, and a context with the components that it may use.
    pub(super) fn replication(&mut self) -> (&mut Replication, replicate::Context<'_>) {
        let context = replicate::Context {
            now: self.now,
            timeout: self.timeout,
            settings: self.settings,
            catalog: self.catalog,
            ring: self.ring,
            links: self.links,
            sessions: self.sessions,
            jobs: self.jobs,
            counters: self.counters,
        };
        (self.replication, context)
    }

    /// Starts a job that does not come from a new request, such as a retry for a blocked client.
    pub(super) fn start(&mut self, id: SessionId, sequence: u64, plan: JobPlan) {
        let (replication, mut cx) = self.replication();
        replication.start(&mut cx, id, sequence, plan);
    }

    pub(super) fn count_request(&mut self, access: Access) {
        match access {
            Access::Read => self.counters.client_read_requests += 1,
            Access::Write => self.counters.client_write_requests += 1,
        }
    }

    pub(super) fn is_trusted(&self, node: LinkId) -> bool {
        self.replication.is_trusted(self.links, node)
    }

    /// Makes the client's newest request wait until its earlier requests are answered. Returns
    /// `None` if no earlier request is outstanding.
    pub(super) fn wait_for_turn(
        &mut self,
        id: SessionId,
        request: &Request,
    ) -> Option<RequestPlan> {
        match self.sessions.wait_for_turn(id, request) {
            Ok(waits) => waits.then_some(RequestPlan::Later),
            Err(error) => Some(RequestPlan::Answer(error)),
        }
    }
}

/// A feature that exchanges notices with the same feature at every node, this node included.
pub(super) trait Correspondent {
    fn take_notice(&mut self, cx: &mut Context<'_>, asker: Asker, notice: Notice);

    fn take_notice_back(&mut self, cx: &mut Context<'_>, node: LinkId, notice: Notice);

    /// Sends a notice to a node; [`LinkId::STORE`] is this node.
    fn notify(&mut self, cx: &mut Context<'_>, node: LinkId, notice: Notice) {
        if node == LinkId::STORE {
            self.take_notice(cx, None, notice);
        } else {
            cx.links.notify(cx.now, node, notice);
        }
    }
    /// Sends a notice back to an engine that has sent one.
    fn notify_back(&mut self, cx: &mut Context<'_>, asker: Asker, notice: Notice) {
        match asker {
            Some(peer) => cx.sessions.notify(peer, notice),
            None => self.take_notice_back(cx, LinkId::STORE, notice),
        }
    }
}
