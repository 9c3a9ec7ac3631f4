//! What the sidecar and the admin port change: the ring, the settings, and the steps of a warm-up.

use std::time::Duration;

use bytes::Bytes;
use dynomite_order::VolumeEvent;
use dynomite_protocol::acl::User;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::order::DesiredOrder;
use dynomite_protocol::received::Received;
use dynomite_protocol::seeds::Seed;
use dynomite_protocol::store::Ability;
use dynomite_protocol::store::lifted_limits::ClientLimits;

use super::Engine;
use crate::interface::{Committed, CutId, CutRefused, Histogram, NotCaptured, Now, RunState};

impl Engine {
    /// Replaces the list of peers. The local node is skipped if listed. A node with a new address
    /// is reconnected, and an unlisted node is removed.
    ///
    /// The list must have passed [`dynomite_protocol::seeds::check_list`].
    pub fn handle_seeds(&mut self, now: Now, seeds: &[Seed]) {
        let (peers, has_changed) = self.links.apply_seeds(now, &self.settings, seeds);
        if !has_changed && self.ring.is_known() {
            return;
        }
        self.counters.seeds_applied += 1;
        self.note_activity(now);
        self.ring.set_peers(&peers);
        self.take_link_events(now);
        let (replication, mut cx) = self.replication(now);
        replication.note_new_ring(&mut cx);
        self.settle(now);
    }

    /// Sets the racks that count for a quorum, in any order; empty means all. Requests in flight
    /// keep their old quorum.
    pub fn set_quorum_racks(&mut self, racks: Vec<String>) {
        if let Some(former) = self.ring.set_quorum_racks(racks) {
            self.replication
                .note_new_racks(&self.settings, &self.ring, former);
        }
    }

    /// Sets whether the ring is to have one order, and the address at which the driver accepts the
    /// store as a [`SessionKind::Store`](crate::SessionKind::Store). No order begins without it.
    pub fn set_order(
        &mut self,
        now: Now,
        desired: Option<DesiredOrder>,
        feed: Option<(String, u16)>,
    ) {
        let desired = desired.filter(|_| self.settings.store_kind.has(Ability::OneOrder));
        let has_databases = self.settings.store_kind.has(Ability::Databases);
        let desired = desired.map(|it| DesiredOrder {
            first_group: it.first_group.filter(|_| has_databases),
            ..it
        });
        self.ring
            .set_first_group(desired.and_then(|it| it.first_group));
        let (replication, mut cx) = self.replication(now);
        replication.set_order(&mut cx, desired, feed);
    }

    /// Sets the default consistency of reads. A client's own choice overrides it.
    pub fn set_read_consistency(&mut self, level: Consistency) {
        self.settings.read_consistency = level;
    }

    /// Sets the default consistency of writes. A client's own choice overrides it.
    pub fn set_write_consistency(&mut self, level: Consistency) {
        self.settings.write_consistency = level;
    }

    /// Changes how long a request may take, before the factor.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.settings.timeout = timeout;
        self.timeout = timeout * self.timeout_factor;
    }

    /// Multiplies the timeout; from 1 to 10, as in Netflix's engine.
    pub fn set_timeout_factor(&mut self, factor: u32) {
        self.timeout_factor = factor.clamp(1, 10);
        self.set_timeout(self.settings.timeout);
    }

    /// Takes the limits that the store has reported. They stay while the store is away.
    pub fn set_client_limits(&mut self, limits: ClientLimits) {
        self.sessions.set_client_limits(limits);
    }

    /// Replaces the users. Connected clients get the new rules at once, and stay through a change of
    /// passwords. With `allow_anonymous`, a client that has not authenticated is the default user
    /// although that user has passwords.
    pub fn set_users(&mut self, now: Now, users: Vec<User>, allow_anonymous: bool) {
        self.users.replace(users, allow_anonymous);
        let (features, mut cx) = self.features(now);
        for id in cx.sessions.ids() {
            features.review_client(&mut cx, id);
        }
        self.settle(now);
    }

    /// Changes the run state. Writes that were held back leave as soon as the new state and the
    /// store let them; in STANDBY they are refused.
    pub fn handle_state(&mut self, now: Now, state: RunState) {
        let (replication, mut cx) = self.replication(now);
        replication.set_state(&mut cx, state);
        self.settle(now);
    }

    /// Asks the store where it is, between two writes. [`Output::Cut`](crate::Output::Cut) brings the result.
    pub fn handle_cut(&mut self, now: Now) -> Result<CutId, CutRefused> {
        let (replication, mut cx) = self.replication(now);
        replication.cut(&mut cx)
    }

    /// The store is now a copy that has exactly the writes of `donor`. Releases the other held
    /// writes in order and enters `RESUMING`. An error changes nothing.
    pub fn handle_commit(&mut self, now: Now, donor: &Received) -> Result<Committed, NotCaptured> {
        let (replication, mut cx) = self.replication(now);
        let committed = replication.commit(&mut cx, donor)?;
        self.settle(now);
        Ok(committed)
    }

    /// The store of a memcached ring is about to get the items of a donor whose cut had this offset.
    /// A write from before that cut then only deletes its key.
    pub fn handle_copy_floor(&mut self, offset: u64) {
        self.links.begin_copy(offset);
    }

    /// Goes on from the position in the store's files; [`order_facts`](Self::order_facts) shows how that
    /// goes. Returns false unless the engine is on standby, and was asked for one order.
    pub fn handle_resume(&mut self, now: Now) -> bool {
        self.replication.replica_io().resume(now)
    }

    /// Gives a new engine a volume, before any other event. `hard_state` is empty if the volume has none.
    pub fn open_volume(&mut self, hard_state: Bytes) {
        self.replication.replica_io().open_volume(hard_state);
    }

    /// Takes the outcome of an [`Output::Volume`](crate::Output::Volume).
    pub fn handle_volume(&mut self, now: Now, event: VolumeEvent) {
        self.replication
            .replica_io()
            .handle_volume_event(now, event);
    }

    pub fn reset_histograms(&mut self) {
        self.jobs.reset_latency();
        self.links.reset_histograms();
        self.payload = Histogram::default();
    }
}

#[cfg(any(test, feature = "mutations"))]
impl Engine {
    /// Runs without one protection, so that a test can show what it prevents. Call it once.
    pub fn take_out(&mut self, protection: crate::interface::Protection) {
        self.protections.without = Some(protection);
        self.replication.take_out(protection);
    }

    /// See [`Replica::limit_log`](dynomite_order::Replica::limit_log).
    pub fn limit_log(&mut self, bytes: u64) {
        self.replication.replica_mut().limit_log(bytes);
    }

    /// See [`Replica::check_invariants`](dynomite_order::Replica::check_invariants).
    pub fn check_invariants(&mut self) -> Result<(), &'static str> {
        self.replication.replica_mut().check_invariants()
    }

    /// Makes a link seem full, or empty again, without the memory that this takes.
    pub fn set_congested(&mut self, link: crate::interface::LinkId, congested: bool) {
        let bytes = usize::from(congested) * crate::limits::MAX_LINK_UNSENT_BYTES;
        self.links.pretend_unsent(link, bytes);
    }
}
