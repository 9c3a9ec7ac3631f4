//! Lets the engine query a replica's state.

use std::time::Duration;

use dynomite_protocol::dnode::OrderState;
use dynomite_protocol::order::{LogIndex, OrderFacts, OrderPosition, Term};

use super::Replica;
use crate::extension::Extension;
use crate::interface::{CallerId, Config, NodeId, Now, PeerId};
use crate::log::LogReader;
use crate::message::PeerState;
use crate::report;
use crate::request::Holding;
use crate::rules::durability;
use crate::state::{Life, Role};
use crate::store::{Store, StorePhase};

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Whether this replica follows a leader whose heartbeats arrive with every tick.
    pub fn expects_heartbeat(&self) -> bool {
        let leader = self
            .role
            .follower()
            .and_then(|it| it.leader_in(&self.group));
        leader.is_some_and(|it| it.silent_ticks() <= 1)
    }

    /// The id that was passed to [`new`](Self::new). It differs for each start of the process.
    pub fn id(&self) -> u64 {
        self.incarnation.id().0
    }

    /// The time that was last passed to [`set_time`](Self::set_time).
    pub fn now(&self) -> Now {
        self.now
    }

    /// Requests that were sent before this time have timed out at the engines that sent them.
    pub fn timed_out_before(&self) -> Duration {
        self.view().timed_out_before()
    }

    /// The current settings.
    pub fn config(&self) -> Config {
        self.config
    }

    /// The replica's store.
    pub fn store(&self) -> &S {
        self.driver.store()
    }

    /// Whether this peer is one of the token's current replicas.
    pub fn has_peer(&self, id: PeerId) -> bool {
        self.group.index_of(id).is_some()
    }

    /// Returns the peer whose newest connection is `caller`, if any.
    pub fn peer_of(&self, caller: CallerId) -> Option<PeerId> {
        Some(self.group[self.group.index_of_caller(caller)?].id())
    }

    /// Whether leader-based replication controls the store, so that no other writes may reach it.
    pub fn holds_store(&self) -> bool {
        matches!(self.life, Life::Ordered(_) | Life::Lost { .. })
            || self.store().phase() != StorePhase::Detached
    }

    /// Whether this replica accepts operations. Otherwise it replies
    /// [`Refused`](crate::Reply::Refused).
    pub fn is_available(&self) -> bool {
        self.view().is_available()
    }

    /// Whether this replica can get operations committed. Local writes, which a datacenter answers
    /// without the home, do not depend on this.
    pub fn has_quorum(&self) -> bool {
        self.view().has_quorum()
    }

    /// Whether this replica serves requests through a leader. Engines use this to choose the
    /// replica for a client's request.
    pub fn state(&self) -> OrderState {
        match self.life {
            Life::Off | Life::Ended(..) => OrderState::Off,
            _ if self.role.reader().is_some() && self.lags() && !self.view().has_quorum() => {
                OrderState::Unavailable
            }
            _ if self.view().fails_requests() => OrderState::Unavailable,
            _ if self.is_available() && !self.store().health().is_stuck => OrderState::Serving,
            _ => OrderState::Unavailable,
        }
    }

    /// Whether another replica has clearly newer data for reads.
    pub fn lags(&self) -> bool {
        match self.role {
            Role::Leader(_) => false,
            _ if self.life.has_salvaged_values(&self.role) => true,
            Role::Follower(_) => !self.lag.is_in_sync(self.now),
            // Outside the home, count as lagging only if a peer is in sync. While the whole
            // datacenter is cut off, every replica answers with the data that it has.
            Role::Reader(_) => {
                !self.lag.is_in_sync(self.now)
                    && self
                        .group
                        .states()
                        .any(|it| it.is_active() && it.reads_in_sync())
            }
            Role::Waiting => {
                let is_outside = !self.lag.was_ever_in_sync() && !self.life.has_ended();
                self.life.is_lost()
                    || self.lag.is_too_far()
                    || self.group.is_dismissed()
                    || is_outside && self.group.states().any(PeerState::has_majority)
            }
        }
    }

    /// The term in which this replica is the elected leader. It may have been deposed without
    /// knowing.
    pub fn elected_term(&self) -> Option<Term> {
        Some(self.role.elected_leader()?.term())
    }

    /// The position of the last entry that the store has executed; `None` if the store's data has
    /// no log position.
    pub fn position(&self) -> Option<OrderPosition> {
        self.view().position()
    }

    /// Whether this replica may have answered a write that its store has not executed yet. A read
    /// that goes straight to the store must wait while this is true, and
    /// [`note_direct_read`](Self::note_direct_read) shortens that wait.
    pub fn is_ahead_of_store(&self) -> bool {
        self.driver.confirmed() > self.driver.applied()
    }

    #[cfg(test)]
    pub(crate) fn losses(&self) -> Vec<dynomite_protocol::order::Loss> {
        self.losses.report("")
    }

    /// Returns the store's log position. If the store has not executed the last confirmed entry
    /// yet, the position also has that entry's index.
    pub fn received(&self) -> Option<OrderPosition> {
        Some(OrderPosition {
            confirmed: self.is_ahead_of_store().then(|| self.driver.confirmed()),
            ..self.position()?
        })
    }

    /// How many entries this replica has confirmed before its store had executed them.
    pub fn confirmed_on_receipt(&self) -> u64 {
        self.driver.confirmed_on_receipt()
    }

    /// How many follower reads this replica has served: quorum reads that it has answered from its
    /// own store.
    pub fn follower_reads(&self) -> u64 {
        self.pending.reads().answered()
    }

    /// When to call [`advance`](Self::advance) next, so that the store gets the confirmed entries
    /// that are being collected into a batch. The time is a [`Now::since_start`].
    pub fn collects_until(&self) -> Option<Duration> {
        self.driver.collects_until()
    }

    /// Gives access to the committed entries. `None` if the replica has no log, or nothing has
    /// committed yet.
    pub fn reader(&self) -> Option<LogReader<'_>> {
        LogReader::of(self.life.log()?)
    }

    /// Returns the index of the last entry from which this replica may have answered a client, and
    /// the commit index.
    pub fn executed_and_committed(&self) -> Option<(u64, u64)> {
        Some((
            self.driver.confirmed().0,
            self.life.last_log()?.committed().0,
        ))
    }

    /// Describes the entries that this replica has confirmed, and where its last `terms` terms
    /// began. `None` if the replica has no log. Call this directly after [`advance`](Self::advance)
    /// to learn which entries the answers of that call have come from.
    pub fn holding(&self, terms: usize) -> Option<Holding> {
        self.holding_at(self.driver.confirmed(), terms)
    }

    /// Like [`holding`](Self::holding), but for the entries that the store has executed.
    pub fn applied_holding(&self, terms: usize) -> Option<Holding> {
        self.holding_at(self.driver.applied(), terms)
    }

    fn holding_at(&self, last: LogIndex, terms: usize) -> Option<Holding> {
        let log = self.life.based_log()?;
        let committed = log.position_at(last.min(log.committed()));
        Some(Holding {
            executed: log.position_at(last).into(),
            committed: committed.into(),
            is_elected_leader: self.role.elected_leader().is_some(),
            is_reader: self.is_reader(),
            counts: self.group.votes() && self.admission.is_granted(),
            is_synced: self.config.is_durable()
                && durability::counts_on_disk(&self.view())
                && !self.awaits_position(),
            terms: self.ancestry.last(terms),
        })
    }

    /// Whether this replica reads the log of another datacenter, the home.
    pub fn is_reader(&self) -> bool {
        self.role.reader().is_some()
    }

    /// How many snapshot requests (cuts) wait for the store to become idle.
    pub fn waiting_cuts(&self) -> usize {
        self.driver.waiting_cuts()
    }

    /// Whether a tick at the current time has found any replica working on a slow or large request.
    pub fn has_slow_request(&self) -> bool {
        self.workload.has_worked_at(self.now)
    }

    /// Whether the last membership change is complete: a majority of the current voters has all
    /// committed entries, or cannot get them. The operator must not change the voters again before
    /// that.
    pub fn has_settled_racks(&self) -> bool {
        let leading = self.role.leader().zip(self.life.log());
        leading.is_none_or(|(leader, log)| leader.has_committed_racks(log))
            || !self.view().is_followed_by_majority()
    }

    /// Whether the process may exit. The replica must have given up any leadership, and its
    /// successor must lead. The store must have executed all entries, all state must be saved, and
    /// all local writes must be answered. A replica whose store hangs may always exit.
    pub fn is_at_rest(&self) -> bool {
        let view = self.view();
        let is_done = self.life.log().is_none_or(|log| view.applied == log.last());
        let is_marked = view.data_id().is_none() || self.driver.has_saved_position();
        let is_replaced = self.role.leader().is_none()
            && (self.election.successor() == NodeId::NONE || view.hears_leader());
        let has_answered = self.extension().is_none_or(E::is_at_rest);
        is_replaced && is_done && has_answered && is_marked && view.has_saved_state()
            || view.health.is_stuck
    }

    /// Returns the status report of this replica, which is in `rack`. The caller fills in the
    /// fields `obstacle`, `dropped` and `misses_token`.
    pub fn facts(&self, rack: &str) -> OrderFacts {
        let mut facts = report::facts(
            &self.view(),
            &self.driver,
            &self.observations,
            &self.losses,
            rack,
        );
        if let (Some(home), Some(extension)) = (&mut facts.home, self.extension()) {
            extension.report(&self.view(), self.store(), home);
        }
        facts
    }

    /// Whether most other voters have removed this node from their peers (see
    /// [`OrderFacts::dropped`]). `answers` says whether a peer answers this engine's requests.
    pub fn is_dropped(&self, answers: impl Fn(PeerId) -> bool) -> bool {
        report::is_dropped(&self.view(), answers)
    }
}
