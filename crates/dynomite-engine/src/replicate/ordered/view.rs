//! Gives the engine's features and reports a read-only view of leader-based replication (one
//! order).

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

    /// Describes an engine of the datacenter that is not connected to this engine, if there is any.
    pub(crate) fn absent_peer(self, links: &Links) -> Option<String> {
        self.0.switch.absent_peer(links)
    }

    /// Whether leader-based replication controls the store, so that leaderless writes must not
    /// reach it.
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
        self.0.replica.follower_reads()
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

    /// Whether leader-based replication is active and a home datacenter is configured, so that
    /// other datacenters may share the log.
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

    /// Whether the leaders are in another datacenter. The local replica's state is assumed to hold
    /// for all tokens.
    pub(crate) fn follows_home(self) -> bool {
        self.0.replica.is_reader()
    }

    pub(crate) fn is_durable(self) -> bool {
        self.0.replica.config().is_durable()
    }

    /// The replication connections to the replicas of this node's token in other datacenters.
    pub(crate) fn channels(self) -> Vec<SessionId> {
        self.0.channels.ids()
    }

    /// Whether this datacenter answers simple reads or writes itself, without the home datacenter.
    /// The local replica's state is assumed to hold for all tokens.
    pub(crate) fn is_local(self, access: Access) -> bool {
        match access {
            Access::Read => self.0.replica.reads_locally(),
            Access::Write => self.0.replica.writes_locally(),
        }
    }

    /// Whether the local store executes requests because this replica is the leader.
    pub(crate) fn store_leads(self) -> bool {
        matches!(
            self.store().phase(),
            StorePhase::Leading | StorePhase::Demoting
        )
    }

    /// Whether the engine at the other end of the connection `id` has reported that it is in
    /// `rack`.
    pub(crate) fn is_of_rack(self, id: SessionId, rack: &str) -> bool {
        self.0
            .switch
            .hello_of(id)
            .is_some_and(|hello| hello.rack == rack)
    }

    /// Whether the connection `id` comes from another replica of this node's token.
    pub(crate) fn is_replica(self, id: SessionId) -> bool {
        self.0.replica.peer_of(id.into()).is_some()
    }

    /// Whether backpressure on clients must continue, because many bytes are still in flight to the
    /// leaders.
    pub(crate) fn stays_busy(self, now: Now) -> bool {
        self.0.routes.is_busy(now.since_start, 2)
    }

    /// The voting racks. During a membership change, these are the previous racks until the
    /// replicas have completed the change.
    pub(crate) fn settled_racks(self, ring: &'a Ring) -> &'a [String] {
        if self.0.replica.has_settled_racks() {
            ring.quorum_racks()
        } else {
            &self.0.former_racks
        }
    }

    /// The term in which this replica was elected, if its store currently acts as the leader's
    /// store.
    pub(crate) fn leading_term(self) -> Option<Term> {
        self.0
            .replica
            .elected_term()
            .filter(|_| self.store().phase() == StorePhase::Leading)
    }
}
