//! Sends this datacenter's unconfirmed (*pending*) local writes to the home's leader, in batches
//! called *deliveries*. It resends the writes if they do not appear in the leader's log, so each
//! write arrives at least once.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::order::Term;

use super::chain::Life;
use super::delivery::Item;
use super::journal::Journal;
use super::store::Expiry;
use super::versions::VersionVector;
use super::write::WriteId;
use crate::interface::Recipient;
use crate::limits::{DELIVERED_WRITES, MESSAGE_BYTES, REDELIVERY_TIMEOUT_TICKS, RESCUE_MARGIN_MS};
use crate::rules::reading;
use crate::state::Role;
use crate::view::View;

/// Limit on the bytes of deliveries in flight. A single larger write is still sent.
const WINDOW_BYTES: u64 = 4 << 20;

/// The home's leader, to which deliveries go, and its term. `None` unless this replica is in sync
/// with that leader's log.
pub(super) fn leader(view: &View) -> Option<(Recipient, Term)> {
    match view.role {
        _ if !view.has_quorum() || !view.is_in_sync() => None,
        Role::Leader(leader) => Some((Recipient::Own, leader.term())),
        Role::Follower(follower) => Some((Recipient::Peer(follower.leader()), follower.term())),
        Role::Reader(_) => {
            reading::leader(view).map(|(caller, term)| (Recipient::Channel(caller), term))
        }
        Role::Waiting => None,
    }
}

/// Whether this replica is the one that normally sends its datacenter's local writes to the home.
/// If replicas disagree about that, it only costs extra traffic.
fn is_preferred(view: &View) -> bool {
    let has_better = view
        .group
        .states()
        .any(|it| it.is_active() && it.reads_in_sync() && it.preference < view.preference());
    view.role.follower().is_none() && !has_better
}

#[derive(Debug, Clone, Default)]
pub(super) struct Dispatcher {
    leader: Option<(Recipient, Term)>,
    sent: VersionVector,
    /// For each batch that was sent to the home and has not yet appeared in the log, its last write
    /// and its size.
    open: VecDeque<(WriteId, u64)>,
    /// The oldest write that the home has not confirmed, and for how many ticks it has been the
    /// oldest while a leader was reachable.
    oldest: Option<WriteId>,
    stalled: u32,
    /// Ticks since the last progress or retry.
    waited: u32,
    refusal: Option<Bytes>,
}

impl Dispatcher {
    pub(super) fn tick(&mut self, view: &View, journal: &Journal) {
        let (leader, oldest) = (leader(view), journal.oldest_pending());
        if self.leader != leader || leader.is_none() || oldest.is_none() {
            *self = Self {
                leader,
                ..Self::default()
            };
        } else if std::mem::replace(&mut self.oldest, oldest) == oldest {
            (self.stalled, self.waited) = (self.stalled.saturating_add(1), self.waited + 1);
        } else {
            (self.stalled, self.waited, self.refusal) = (0, 0, None);
        }
        // Wait longer for a large write, which must cross the link twice: to the home, and back in
        // the log.
        let messages = self
            .open
            .front()
            .map_or(0, |(_, bytes)| bytes / MESSAGE_BYTES as u64);
        if u64::from(self.waited) >= u64::from(REDELIVERY_TIMEOUT_TICKS) * (1 + messages) {
            (self.sent, self.open, self.waited) = Default::default();
        }
    }

    pub(super) fn note_refusal(&mut self, error: Bytes) {
        if self.refusal.as_ref() != Some(&error) {
            tracing::warn!(error = %Gist::of_answer(&error), "the home refuses the pending writes");
        }
        self.refusal = Some(error);
    }

    pub(super) fn obstacle(&self) -> Option<String> {
        let refusal = self.refusal.as_ref().map(|it| {
            format!(
                "the home refuses the pending writes: {}",
                Gist::of_answer(it)
            )
        });
        let silence = "the home is reachable, but accepts no pending writes: its engines and stores must be at least as new as those in this datacenter";
        refusal.or((self.stalled >= 10 * REDELIVERY_TIMEOUT_TICKS).then(|| silence.to_owned()))
    }

    /// Returns the home's leader, if this replica should send it local writes now.
    pub(super) fn recipient(&self, view: &View, is_awaited: bool) -> Option<Recipient> {
        let steps_in = is_awaited || self.stalled >= REDELIVERY_TIMEOUT_TICKS;
        self.leader
            .filter(|_| steps_in || is_preferred(view))
            .map(|(it, _)| it)
    }

    /// Builds the next batch for the home. Returns the writes that the home must already have, and
    /// the next unsent writes before `end`.
    pub(super) fn next(
        &mut self,
        journal: &Journal,
        end: Option<WriteId>,
        unix_millis: u64,
    ) -> Option<(VersionVector, Vec<Item>)> {
        while self
            .open
            .pop_front_if(|(id, _)| journal.pending(*id).is_none())
            .is_some()
        {}
        if self.open.iter().map(|(_, bytes)| bytes).sum::<u64>() >= WINDOW_BYTES {
            return None;
        }
        let (mut items, mut bytes, mut lives) = (Vec::new(), 0, BTreeMap::new());
        for write in journal.next_pending(&self.sent, DELIVERED_WRITES) {
            let chain = journal.chain(&write.key)?;
            let is_at_risk = chain.needs_rescue(write);
            let is_near = write.before.has_passed(unix_millis + RESCUE_MARGIN_MS / 2);
            // If the key is about to expire at the home, hold its TTL extension back until the
            // key's value is saved (rescued). Wait only for a limited time, because the key may be
            // gone, or too large for the journal.
            let awaits_rescue = is_at_risk
                && is_near
                && unix_millis < write.before.0.saturating_add(RESCUE_MARGIN_MS);
            if awaits_rescue
                || bytes >= MESSAGE_BYTES as u64
                || end.is_some_and(|it| write.id >= it)
            {
                break;
            }
            let lives: &Vec<Life> = lives.entry(&write.key).or_insert_with(|| chain.lives());
            let life = lives[..lives.partition_point(|it| it.first().id <= write.id)].last();
            let life = life.filter(|_| !chain.concurrent().overwrite(write));
            let missed = life.map_or_default(|it| chain.missed_by(write, it));
            bytes += write.bytes() + missed.iter().map(|it| it.len() as u64).sum::<u64>();
            items.push(Item {
                write: Arc::clone(write),
                concurrent: chain.concurrent(),
                until: if chain.is_needless(write) {
                    Expiry::ABSENT
                } else {
                    life.map_or(write.after, |it| it.until_for(write))
                },
                birth: life
                    .filter(|it| it.is_own() && !it.first().keeps_expiry())
                    .map(|it| it.first().id),
                is_rescued: life.is_some_and(|it| it.has_rescue_after(write.id))
                    || write.is_extension() && !is_at_risk,
                deadline: if is_at_risk && !is_near {
                    write.before
                } else {
                    Expiry::NEVER
                },
                missed,
            });
        }
        self.open.push_back((items.last()?.write.id, bytes));
        let after = self.sent.clone();
        for item in &items {
            self.sent.add(item.write.id);
        }
        Some((after, items))
    }
}
