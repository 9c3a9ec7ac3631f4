//! Executes the requests that this datacenter answers without the home. They run on *overlays*,
//! which are temporary copies of keys in the store. Their writes go into the *journal*, the queue
//! of writes for the home. This module also reads the values of keys that may expire at the home
//! too early (*rescues*).
//!
//! A write counts only once it is in the journal. Until then it may be executed again, here or at another replica.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::order::LogIndex;

use super::chain::Chain;
use super::journal::Journal;
use super::overlays::Overlays;
use super::request::Request;
use super::store::{Expiry, Step, Transaction, WriteKind};
use super::versions::VersionVector;
use super::write::{LocalWrite, OVERHEAD, WriteId};
use crate::driver::Feed;
use crate::interface::{NodeId, Now};
use crate::limits::{LOCAL_TRANSACTIONS, RESCUE_MARGIN_MS};
use crate::store::{Outcome, Outcomes};

/// What one part of a store transaction is for. It decides how the store's replies are handled.
#[derive(Debug, Clone)]
enum Purpose {
    Reset,
    Upkeep,
    Build(Bytes),
    Request(Request),
    /// Reads a key's value for a rescue. Holds the key, and the [`time`](LocalWrite::time) and
    /// [`includes`](LocalWrite::includes) of the rescue.
    Rescue(Bytes, u64, VersionVector),
}

impl Purpose {
    /// Whether this part may share a transaction with other parts. A read may not: the store may
    /// not know its command, and would then refuse the whole transaction.
    fn may_share(&self) -> bool {
        match self {
            Self::Upkeep | Self::Build(_) => true,
            Self::Request(request) => request.operation().write,
            Self::Reset | Self::Rescue(..) => false,
        }
    }
}

#[derive(Debug, Clone)]
struct Part {
    purpose: Purpose,
    /// The index of the part's first command in its transaction, or `None` if the part is the
    /// first.
    start: Option<usize>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Executor {
    /// Whether the store accepts writes to overlays (the temporary copies of keys for local
    /// writes).
    is_open: bool,
    overlays: Overlays,
    unsent: Vec<Transaction>,
    open: VecDeque<Part>,
    /// The bytes that the requests in flight will need in the journal of local writes.
    open_bytes: u64,
    /// The store has failed to prepare the overlays, so all transactions in flight fail with this
    /// error.
    failure: Option<Bytes>,
    obstacle: Option<Bytes>,
    last_rejection: Option<Gist>,
    rescues: BTreeSet<Bytes>,
    /// The number of overlays that the store is building. An overlay must be built at a known log
    /// position, so the store applies no entries meanwhile.
    builds: usize,
    may_build: bool,
    awaits_feed: bool,
}

impl Executor {
    pub(super) fn overlays_mut(&mut self) -> &mut Overlays {
        &mut self.overlays
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn open_bytes(&self) -> u64 {
        self.open_bytes
    }

    pub(super) fn obstacle(&self) -> Option<&Bytes> {
        self.obstacle.as_ref()
    }

    pub(super) fn holds_feed(&self) -> bool {
        self.builds > 0 || self.awaits_feed
    }

    pub(super) fn take_transactions(&mut self) -> Vec<Transaction> {
        std::mem::take(&mut self.unsent)
    }

    /// Queues a transaction for the store. Consecutive work on the overlays (temporary key copies)
    /// is joined into one transaction, which saves four commands for each joined part.
    fn send(&mut self, transaction: Transaction, purpose: Purpose) {
        let shares =
            purpose.may_share() && self.open.back().is_some_and(|it| it.purpose.may_share());
        let mut start = None;
        match (self.unsent.last_mut(), transaction) {
            (Some(Transaction::Overlays(earlier)), Transaction::Overlays(steps)) if shares => {
                start = Some(earlier.len());
                earlier.extend(steps);
            }
            (_, transaction) => self.unsent.push(transaction),
        }
        self.open.push_back(Part { purpose, start });
    }

    /// Switches the store's overlays (temporary key copies) on or off. Either way, all overlays are
    /// deleted, because a full copy or a restart may have left stale overlays in the store.
    pub(super) fn set_open(&mut self, allows: bool) {
        if self.is_open != allows && self.is_idle() {
            (self.is_open, self.overlays, self.awaits_feed) = (allows, Overlays::default(), false);
            self.send(Transaction::ResetOverlays { allows }, Purpose::Reset);
        }
    }

    /// Resets the executor when the store's replies will never arrive. Returns the requests that
    /// were in flight.
    pub(super) fn give_up(&mut self) -> impl DoubleEndedIterator<Item = Request> + use<> {
        std::mem::take(self)
            .open
            .into_iter()
            .filter_map(|it| match it.purpose {
                Purpose::Request(request) => Some(request),
                _ => None,
            })
    }

    /// Call this before the executor's other methods in each `Replica::advance`.
    pub(super) fn begin_turn(&mut self, feed: Feed) {
        self.may_build = feed == Feed::InSync || feed == Feed::Due && self.awaits_feed;
        self.awaits_feed = false;
    }

    pub(super) fn send_upkeep(&mut self) {
        let upkeep = self.overlays.take_upkeep();
        if !upkeep.is_empty() {
            self.send(Transaction::Overlays(upkeep), Purpose::Upkeep);
        }
    }

    fn has_room(&self) -> bool {
        self.is_open && self.failure.is_none() && self.open.len() < LOCAL_TRANSACTIONS
    }

    /// Builds the key's overlay (its temporary copy with the local writes applied) if needed and
    /// possible. Returns whether the overlay is up to date for the next transaction.
    fn prepare_key(&mut self, now: Now, key: &Bytes, journal: &Journal) -> bool {
        let chain = journal.chain(key);
        let is_right = self.overlays.try_use(now, key, chain);
        self.send_upkeep();
        if is_right {
            return true;
        }
        if self.overlays.has_open_write(key) {
            return false;
        }
        if !self.may_build {
            self.awaits_feed = self.builds == 0;
            return false;
        }
        let steps = self.overlays.build(now, key, chain);
        self.builds += 1;
        self.send(Transaction::Overlays(steps), Purpose::Build(key.clone()));
        true
    }

    fn uses_overlays(&self, request: &Request, journal: &Journal) -> bool {
        if request.operation().write {
            return request.plain.blind.is_none();
        }
        request
            .keys
            .iter()
            .any(|it| journal.chain(it).is_some() || self.overlays.has_open_write(it))
    }

    /// Builds the overlays (temporary key copies) that a request needs. Returns whether the request
    /// may be executed now.
    pub(super) fn prepare(&mut self, now: Now, request: &Request, journal: &Journal) -> bool {
        self.has_room()
            && (!self.uses_overlays(request, journal)
                || request
                    .keys
                    .iter()
                    .all(|key| self.prepare_key(now, key, journal)))
    }

    pub(super) fn execute(&mut self, now: Now, request: Request, journal: &Journal) {
        for write in &request.plain.writes {
            if let Some((_, expiry)) = request.plain.blind {
                self.overlays.note_blind_write(now, write, expiry);
            }
            self.overlays.begin_write(&write.key);
        }
        self.open_bytes += request.bytes();
        let kind = if self.uses_overlays(&request, journal) {
            Transaction::Overlays
        } else {
            Transaction::Read
        };
        self.send(kind(request.steps()), Purpose::Request(request));
    }

    pub(super) fn add_rescues(&mut self, keys: BTreeSet<Bytes>) {
        self.rescues.extend(keys);
    }

    /// Reads the values of the keys that may expire at the home before their TTL extension arrives.
    /// The home can restore a key from such a *rescue*. Skips a key if the journal has no space for
    /// its value.
    pub(super) fn rescue(&mut self, now: Now, applied: LogIndex, journal: &Journal) {
        // Rescues may use only half of the transactions in flight. The other half is left for
        // clients.
        let most = (LOCAL_TRANSACTIONS / 2).saturating_sub(self.open.len());
        let mut taken = 0;
        for key in self.rescues.iter().take(most).cloned().collect::<Vec<_>>() {
            let is_ready = self.has_room() && self.prepare_key(now, &key, journal);
            let Some(bytes) = self.overlays.bytes_of(&key).filter(|_| is_ready) else {
                continue;
            };
            self.rescues.remove(&key);
            if taken + bytes > journal.room_for_rescue(&key) {
                tracing::warn!(
                    bytes,
                    "the journal of pending writes is too full to keep the value of a key whose TTL was extended: the key may expire at the home"
                );
                continue;
            }
            taken += bytes;
            let time = journal.chain(&key).map_or(0, Chain::began_at);
            let mut includes = journal.known();
            includes.add(WriteId::of_entry(applied));
            let steps = vec![Step::ReadValue(key.clone()), Step::ReadExpiry(key.clone())];
            self.send(
                Transaction::Overlays(steps),
                Purpose::Rescue(key, time, includes),
            );
        }
    }

    /// Handles the store's replies to the oldest transaction. Calls `executed` for each request in
    /// it, with the request's answer and the id of its first write.
    pub(super) fn finish(
        &mut self,
        outcomes: &Outcomes,
        journal: &mut Journal,
        next_id: impl Fn(&Journal) -> WriteId,
        mut executed: impl FnMut((Request, Bytes), WriteId),
    ) {
        while let Some(Part { purpose, start }) = self.open.pop_front() {
            let (end, first) = (self.open.front().and_then(|it| it.start), next_id(journal));
            let own = match (&self.failure, outcomes) {
                (Some(error), _) | (_, Err(error)) => Err(error.clone()),
                (None, Ok(all)) => Ok(&all[start.unwrap_or(0)..end.unwrap_or(all.len())]),
            };
            if let (Purpose::Build(_) | Purpose::Upkeep, Ok(outcomes)) = (&purpose, &own) {
                self.log_rejection(outcomes);
            }
            if let Some(answered) = self.finish_part(purpose, own, journal, &next_id) {
                executed(answered, first);
            }
            if end.is_none() {
                break;
            }
        }
    }

    /// Logs a command that the store has rejected, but only if the error is new. A key's pending
    /// writes are replayed again and again, so the same error would fill the log.
    fn log_rejection(&mut self, outcomes: &[Outcome]) {
        for error in outcomes.iter().filter_map(Outcome::error) {
            let error = Gist::of_answer(error);
            if self.last_rejection.as_ref() != Some(&error) {
                tracing::warn!(%error, "the store has rejected a write to a key with pending writes");
                self.last_rejection = Some(error);
            }
        }
    }

    fn finish_part(
        &mut self,
        purpose: Purpose,
        outcomes: Result<&[Outcome], Bytes>,
        journal: &mut Journal,
        next_id: impl Fn(&Journal) -> WriteId,
    ) -> Option<(Request, Bytes)> {
        self.builds -= usize::from(matches!(purpose, Purpose::Build(_)));
        let mut answered = None;
        match (purpose, outcomes) {
            (Purpose::Request(request), outcomes) => {
                let answer = self.finish_request(&request, outcomes, journal, next_id);
                answered = Some((request, answer));
            }
            (Purpose::Build(key), Ok(outcomes)) => self
                .overlays
                .note_bytes(&key, outcomes.last().map_or(0, Outcome::number)),
            (Purpose::Rescue(key, time, includes), Ok(outcomes)) => {
                if let [Outcome::Answer(command), Outcome::Number(expiry @ 1..)] = outcomes {
                    let rescue = LocalWrite {
                        id: next_id(journal),
                        time,
                        key,
                        kind: WriteKind::Rescue,
                        command: command.clone(),
                        before: Expiry(*expiry),
                        after: Expiry(*expiry),
                        includes,
                        reserves: 0,
                    };
                    journal.insert(&Arc::new(rescue), NodeId::NONE);
                }
            }
            (Purpose::Reset | Purpose::Upkeep, Ok(_)) => self.obstacle = None,
            (_, Err(error)) => self.failure = Some(error),
        }
        if self.is_idle() && self.failure.is_some() {
            (self.obstacle, self.is_open, self.overlays) =
                (self.failure.take(), false, Overlays::default());
        }
        answered
    }

    fn finish_request(
        &mut self,
        request: &Request,
        outcomes: Result<&[Outcome], Bytes>,
        journal: &mut Journal,
        next_id: impl Fn(&Journal) -> WriteId,
    ) -> Bytes {
        self.open_bytes -= request.bytes();
        for write in &request.plain.writes {
            self.overlays.end_write(&write.key);
        }
        let outcomes = match outcomes {
            Ok(outcomes) => outcomes,
            // Fail the later requests in flight too, because they assume that this write has
            // succeeded.
            Err(error) if request.operation().write => return self.failure.insert(error).clone(),
            Err(error) => return error,
        };
        let answer = request.answer(outcomes);
        if let Outcome::Answer(_) = answer {
            for index in 0..request.plain.writes.len() {
                if let Some(mut write) = request.write(index, next_id(journal), outcomes, journal) {
                    if write.is_extension() {
                        write.reserves = self.overlays.bytes_of(&write.key).unwrap_or(0) + OVERHEAD;
                    }
                    let write = Arc::new(write);
                    journal.insert(&write, NodeId::NONE);
                    // If the key's old expiry time is close, save its value for the home (rescue
                    // it) at once. By the next tick the key may have expired, and its value could
                    // not be rebuilt.
                    let soon = write.id.unix_millis() + RESCUE_MARGIN_MS / 4;
                    if write.is_extension()
                        && write.before.has_passed(soon)
                        && journal
                            .chain(&write.key)
                            .is_some_and(|it| it.needs_rescue(&write))
                    {
                        self.rescues.insert(write.key.clone());
                    }
                }
            }
        }
        answer.bytes()
    }
}
