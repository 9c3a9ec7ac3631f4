//! Gives client features, such as pub/sub and transactions, access to the engine's lower-level
//! components.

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

/// The engine's components that a client feature, such as pub/sub, may use while it handles one
/// event.
pub(crate) struct Context<'a> {
    pub now: Now,
    /// The numbered Redis database of the request that is being handled.
    pub database: Database,
    /// How long a request may take.
    pub timeout: Duration,
    pub settings: &'a Settings,
    pub catalog: &'a Catalog,
    pub ring: &'a Ring,
    pub links: &'a mut Links,
    pub sessions: &'a mut Sessions,
    /// What stopped the last failed migration of a key range in a rescale. It is either a key or
    /// the store's answer.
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

    /// Borrows the replication component, and a context with the other components that it may use.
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

    /// Starts to execute a plan that does not come from a new request, such as a retry for a
    /// blocked client.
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

/// A client feature, such as pub/sub, that exchanges messages (`Notice`) with its counterpart on
/// every node, including this node.
pub(super) trait Correspondent {
    fn take_notice(&mut self, cx: &mut Context<'_>, asker: Asker, notice: Notice);

    fn take_notice_back(&mut self, cx: &mut Context<'_>, node: LinkId, notice: Notice);

    /// Sends a message to this feature's counterpart on `node`. [`LinkId::STORE`] stands for this
    /// node itself.
    fn notify(&mut self, cx: &mut Context<'_>, node: LinkId, notice: Notice) {
        if node == LinkId::STORE {
            self.take_notice(cx, None, notice);
        } else {
            cx.links.notify(cx.now, node, notice);
        }
    }
    /// Sends a message back to `asker`, a node that has sent this feature a message before. `None`
    /// stands for this node itself.
    fn notify_back(&mut self, cx: &mut Context<'_>, asker: Asker, notice: Notice) {
        match asker {
            Some(peer) => cx.sessions.notify(peer, notice),
            None => self.take_notice_back(cx, LinkId::STORE, notice),
        }
    }
}
