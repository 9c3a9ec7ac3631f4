//! The methods through which the sidecar and the admin port control the engine. They change its
//! peers and settings, and run the steps of a warm-up.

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

    /// Sets whether the ring should use leader-based replication ("one order"). `feed` is the
    /// address to which the store connects in order to replicate from this engine, as a Redis
    /// replica would. The IO loop accepts that connection as a
    /// [`SessionKind::Store`](crate::SessionKind::Store). Leader-based replication cannot start
    /// without this address.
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

    /// Sets the request timeout, which is then multiplied by the timeout factor.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.settings.timeout = timeout;
        self.timeout = timeout * self.timeout_factor;
    }

    /// Sets the factor by which the request timeout is multiplied. It is clamped to 1 to 10, as in
    /// Netflix's Dynomite.
    pub fn set_timeout_factor(&mut self, factor: u32) {
        self.timeout_factor = factor.clamp(1, 10);
        self.set_timeout(self.settings.timeout);
    }

    /// Sets the client limits that the store has reported. They remain in force while the store is
    /// down.
    pub fn set_client_limits(&mut self, limits: ClientLimits) {
        self.sessions.set_client_limits(limits);
    }

    /// Replaces the users. The new rules apply to connected clients at once, and a password change
    /// does not disconnect them. With `allow_anonymous`, an unauthenticated client acts as the
    /// default user even if that user has passwords.
    pub fn set_users(&mut self, now: Now, users: Vec<User>, allow_anonymous: bool) {
        self.users.replace(users, allow_anonymous);
        let (features, mut cx) = self.features(now);
        for id in cx.sessions.ids() {
            features.review_client(&mut cx, id);
        }
        self.settle(now);
    }

    /// Changes the engine's run state, such as `STANDBY` or `NORMAL`. Writes that the engine has
    /// buffered during a warm-up go to the store as soon as the new state and the store allow it.
    /// In `STANDBY` they are refused.
    pub fn handle_state(&mut self, now: Now, state: RunState) {
        let (replication, mut cx) = self.replication(now);
        replication.set_state(&mut cx, state);
        self.settle(now);
    }

    /// On the donor, marks the point at which a warming node switches from copying to live writes.
    /// For this it asks the store for its replication offset, between two writes.
    /// [`Output::Cut`](crate::Output::Cut) delivers the result.
    pub fn handle_cut(&mut self, now: Now) -> Result<CutId, CutRefused> {
        let (replication, mut cx) = self.replication(now);
        replication.cut(&mut cx)
    }

    /// On a warming node, switches from copying to live writes. The store must by now hold exactly
    /// the writes listed in `donor`. The engine sends the store the buffered writes that it still
    /// lacks, in order, and enters `RESUMING`. After an error, nothing has changed.
    pub fn handle_commit(&mut self, now: Now, donor: &Received) -> Result<Committed, NotCaptured> {
        let (replication, mut cx) = self.replication(now);
        let committed = replication.commit(&mut cx, donor)?;
        self.settle(now);
        Ok(committed)
    }

    /// Tells the engine of a memcached ring that its store is about to get a copy of a donor's
    /// items. `offset` is the donor's newest write timestamp at the moment of the copy. If an older
    /// write arrives afterwards, the engine only deletes that write's key.
    pub fn handle_copy_floor(&mut self, offset: u64) {
        self.links.begin_copy(offset);
    }

    /// Starts to catch up after a restart, from the log position that is saved in the store's
    /// files. [`order_facts`](Self::order_facts) shows the progress. Returns false unless the
    /// engine is in `STANDBY` and is configured for leader-based replication.
    pub fn handle_resume(&mut self, now: Now) -> bool {
        self.replication.replica_io().resume(now)
    }

    /// Tells a new engine that it has a persistent volume. Call this before any other event.
    /// `hard_state` is the saved Raft state, or empty if the volume has no such state.
    pub fn open_volume(&mut self, hard_state: Bytes) {
        self.replication.replica_io().open_volume(hard_state);
    }

    /// Tells the engine the outcome of a disk operation that it has requested with
    /// [`Output::Volume`](crate::Output::Volume).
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
    /// Disables one safety mechanism, so that a test can show what that mechanism prevents. Call it
    /// once.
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

    /// For tests: makes the send buffer of an outgoing connection seem full, or empty again,
    /// without allocating that memory.
    pub fn set_congested(&mut self, link: crate::interface::LinkId, congested: bool) {
        let bytes = usize::from(congested) * crate::limits::MAX_LINK_UNSENT_BYTES;
        self.links.pretend_unsent(link, bytes);
    }
}
