//! What the features and the reports may ask the order.

use std::time::Duration;

use dynomite_order::{Bottleneck, Store as _, StorePhase};
use dynomite_protocol::order::{LogIndex, Term};

use super::Ordered;
use crate::command::Access;
use crate::interface::{Now, SessionId};
use crate::link::Links;
use crate::ring::Ring;
use crate::store::OwnStore;

#[derive(Clone, Copy)]
pub(crate) struct OrderView<'a>(pub(super) &'a Ordered);

impl<'a> OrderView<'a> {
    pub(crate) fn store(self) -> &'a OwnStore {
        self.0.replica.store()
    }

    /// Names an engine of the datacenter that has no connection to this one.
    pub(crate) fn absent_peer(self, links: &Links) -> Option<String> {
        self.0.switch.absent_peer(links)
    }

    /// Whether the store belongs to the order, so that distributed writes must not reach it.
    pub(crate) fn holds_store(self) -> bool {
        self.0.replica.holds_store()
    }

    pub(crate) fn bottleneck(self) -> Option<Bottleneck> {
        self.0.replica.bottleneck()
    }

    pub(crate) fn collects_until(self) -> Option<Duration> {
        self.0.replica.collects_until()
    }

    pub(crate) fn rack_reads(self) -> u64 {
        self.0.replica.rack_reads()
    }

    pub(crate) fn confirmed_on_receipt(self) -> u64 {
        self.0.replica.confirmed_on_receipt()
    }

    pub(crate) fn slow_handovers(self) -> u64 {
        self.0.replica.slow_handovers()
    }

    pub(crate) fn steady_end(self) -> Option<LogIndex> {
        self.0.replica.steady_end().filter(|_| self.0.is_agreed())
    }

    pub(crate) fn may_postpone_tick(self) -> bool {
        self.0.replica.may_postpone_tick()
    }

    pub(crate) fn expects_heartbeat(self) -> bool {
        self.0.replica.expects_heartbeat()
    }

    /// Whether the order is in force, and other datacenters may share its log.
    pub(crate) fn has_home(self) -> bool {
        self.0.is_agreed()
            && self
                .0
                .replica
                .config()
                .desired
                .is_some_and(|it| it.home.is_some())
    }

    pub(crate) fn has_leaders(self) -> bool {
        self.0.is_agreed() || self.holds_store()
    }

    /// Whether the leaders are in another datacenter. The own replica stands for all tokens.
    pub(crate) fn follows_home(self) -> bool {
        self.0.replica.is_reader()
    }

    pub(crate) fn is_durable(self) -> bool {
        self.0.replica.config().is_durable()
    }

    /// The channels to the own token's replicas in other datacenters.
    pub(crate) fn channels(self) -> Vec<SessionId> {
        self.0.channels.ids()
    }

    /// Whether this datacenter answers such plain requests without its home. The own replica stands for all tokens.
    pub(crate) fn is_local(self, access: Access) -> bool {
        match access {
            Access::Read => self.0.replica.reads_locally(),
            Access::Write => self.0.replica.writes_locally(),
        }
    }

    /// Whether the own store executes requests as the leader's.
    pub(crate) fn store_leads(self) -> bool {
        matches!(
            self.store().phase(),
            StorePhase::Leading | StorePhase::Demoting
        )
    }

    /// Whether the engine of this session has said that it is in this rack.
    pub(crate) fn is_of_rack(self, id: SessionId, rack: &str) -> bool {
        self.0
            .switch
            .hello_of(id)
            .is_some_and(|hello| hello.rack == rack)
    }

    /// Whether another replica of the own token sends over this session.
    pub(crate) fn is_replica(self, id: SessionId) -> bool {
        self.0.replica.peer_of(id.into()).is_some()
    }

    /// Whether clients that wait for the leaders must go on waiting.
    pub(crate) fn stays_busy(self, now: Now) -> bool {
        self.0.routes.is_busy(now.since_start, 2)
    }

    /// The racks that count, as far as the replicas have settled them.
    pub(crate) fn settled_racks(self, ring: &'a Ring) -> &'a [String] {
        if self.0.replica.has_settled_racks() {
            ring.quorum_racks()
        } else {
            &self.0.former_racks
        }
    }

    /// The elected term in which the own store leads.
    pub(crate) fn leading_term(self) -> Option<Term> {
        self.0
            .replica
            .elected_term()
            .filter(|_| self.store().phase() == StorePhase::Leading)
    }
}
