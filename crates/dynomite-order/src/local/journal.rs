//! Keeps the *journal*: a replica's queue of the writes that its datacenter has acknowledged
//! without the home, in order of arrival. A write is *pending* until it has come back through the
//! home's log into this replica's store.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use super::chain::Chain;
use super::concurrent::ConcurrentWrites;
use super::store::{KeyWrite, WriteKind};
use super::versions::VersionVector;
use super::write::{Author, LocalWrite, WriteId};
use crate::interface::NodeId;
use crate::limits::{LOG_BYTES, MESSAGE_BYTES, RESCUE_MARGIN_MS, UNSAVED_WINDOW_SECONDS};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct JournalRecord {
    pub writes: Vec<Arc<LocalWrite>>,
    /// The writes that the home is known to have executed ([`Journal::remembered`]). Empty if that
    /// has not changed since the previous record.
    pub delivered: VersionVector,
}

#[derive(Debug, Clone)]
struct Slot {
    write: Arc<LocalWrite>,
    /// The process id (incarnation) of the peer that has sent the write, or 0 if no peer has.
    from: NodeId,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Journal {
    /// The offset of the first slot, which is the number of slots dropped so far. Offsets, called
    /// *places* in the code, count slots since the replica started.
    first: u64,
    slots: VecDeque<Slot>,
    ids: BTreeSet<WriteId>,
    newest: WriteId,
    bytes: u64,
    /// Snapshots of `versions`, one for each of the last seconds in which the home was serving.
    /// They show for how long the home has had a write.
    delivered: VecDeque<VersionVector>,
    /// The local writes that have come back from the home into this replica's store, and those that
    /// any store is known to have had.
    versions: VersionVector,
    remembered: VersionVector,
    pending: BTreeMap<Author, BTreeMap<u64, Arc<LocalWrite>>>,
    pending_bytes: u64,
    /// The bytes reserved for *rescues*: copies of keys that may expire at the home before their
    /// TTL extension arrives. So in a full journal, clients get an error before a key is lost.
    reserved: u64,
    /// The last configured size limit. After local writes are switched off, it still applies to
    /// requests in flight.
    limit: Option<u64>,
    chains: HashMap<Bytes, Chain>,
    /// The TTL extensions that are pending or that the home may not have saved, keyed by the old
    /// expiry time.
    extensions: BTreeMap<(u64, WriteId), Arc<LocalWrite>>,
}

impl Journal {
    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn first(&self) -> u64 {
        self.first
    }

    pub(super) fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    pub(super) fn next_id(&self, author: Author, unix_millis: u64) -> WriteId {
        // Start above this replica's last write that the home has executed. If the clock has gone
        // back, a new write would otherwise count as already executed.
        let delivered = WriteId {
            timestamp: self.remembered.last_of(author),
            author,
        };
        WriteId::after(self.newest.max(delivered), author, unix_millis)
    }

    /// Adds a write to the journal. Returns whether the write is new and has not yet come back from
    /// the home.
    pub(super) fn insert(&mut self, write: &Arc<LocalWrite>, from: NodeId) -> bool {
        if !self.ids.insert(write.id) {
            return false;
        }
        self.newest = self.newest.max(write.id);
        self.bytes += write.bytes();
        self.slots.push_back(Slot {
            write: Arc::clone(write),
            from,
        });
        self.add_if_pending(write)
    }

    fn add_if_pending(&mut self, write: &Arc<LocalWrite>) -> bool {
        if self.versions.has(write.id) {
            return false;
        }
        self.pending
            .entry(write.id.author)
            .or_default()
            .insert(write.id.timestamp, Arc::clone(write));
        self.pending_bytes += write.bytes();
        let chain = self
            .chains
            .entry(write.key.clone())
            .or_insert_with(|| Chain::new(write.before));
        self.reserved -= chain.reserved();
        chain.insert(Arc::clone(write));
        self.reserved += chain.reserved();
        if write.is_extension() {
            self.extensions
                .insert((write.before.0, write.id), Arc::clone(write));
        }
        true
    }

    fn remove_pending(&mut self, id: WriteId) {
        let Some(write) = self
            .pending
            .get_mut(&id.author)
            .and_then(|it| it.remove(&id.timestamp))
        else {
            return;
        };
        self.pending.retain(|_, it| !it.is_empty());
        self.pending_bytes -= write.bytes();
        if let Some(chain) = self.chains.get_mut(&write.key) {
            self.reserved -= chain.reserved();
            chain.remove(id);
            self.reserved += chain.reserved();
            if chain.last().is_none() {
                self.chains.remove(&write.key);
            }
        }
    }

    fn slots_from(&self, place: u64) -> impl Iterator<Item = &Slot> {
        let index = usize::try_from(place.saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.slots.range(index.min(self.slots.len())..)
    }

    pub(super) fn rescues_from(&self, place: u64) -> impl Iterator<Item = &LocalWrite> {
        self.slots_from(place)
            .map(|it| &*it.write)
            .filter(|it| it.kind == WriteKind::Rescue)
    }

    /// Returns as many writes from the offset `place` on as fit into one message, and the offset
    /// after them. Skips the writes that came from `peer`.
    pub(super) fn piece(&self, place: u64, peer: Option<NodeId>) -> (JournalRecord, u64) {
        let mut record = JournalRecord::default();
        let (mut bytes, mut end) = (0, place.clamp(self.first, self.end()));
        for slot in self.slots_from(place) {
            if bytes >= MESSAGE_BYTES as u64 {
                break;
            }
            end += 1;
            if peer != Some(slot.from) {
                bytes += slot.write.bytes();
                record.writes.push(Arc::clone(&slot.write));
            }
        }
        (record, end)
    }

    pub(super) fn versions(&self) -> &VersionVector {
        &self.versions
    }

    pub(super) fn remembered(&self) -> &VersionVector {
        &self.remembered
    }

    pub(super) fn remember(&mut self, versions: &VersionVector) {
        self.remembered.merge(versions);
    }

    /// Returns the pending writes that the version vector `versions` covers. They are sorted oldest
    /// first, because a key's oldest write is the cheapest to remove.
    fn pending_in(&self, versions: &VersionVector) -> Vec<Arc<LocalWrite>> {
        let found = self
            .pending
            .iter()
            .flat_map(|(author, it)| it.range(..=versions.last_of(*author)));
        let mut writes: Vec<_> = found.map(|(_, it)| Arc::clone(it)).collect();
        writes.sort_unstable_by_key(|it| it.id);
        writes
    }

    /// Records that this replica's store has these writes, so that they are no longer pending.
    pub(super) fn settle(&mut self, versions: &VersionVector) {
        self.versions.merge(versions);
        self.remember(versions);
        for write in self.pending_in(versions) {
            self.remove_pending(write.id);
        }
    }

    /// Like `settle`, but for use after a full copy or a restart. The replica has then not seen the
    /// log entries that say which expiry times the writes have left at the home.
    pub(super) fn settle_without_receipts(&mut self, versions: &VersionVector) {
        for write in self.pending_in(versions) {
            if write.after != write.before
                && let Some(concurrent) = self.concurrent_mut(&write.key)
            {
                concurrent.expiry = concurrent.expiry.min(write.after);
            }
        }
        self.settle(versions);
    }

    /// Resets the journal to the store's version vector, after the store's data was replaced.
    /// Writes that the new data is missing become pending again.
    pub(super) fn start_from(&mut self, versions: &VersionVector) {
        let former = std::mem::replace(&mut self.versions, versions.clone());
        let delivered = self.slots.iter().filter(|it| former.has(it.write.id));
        for write in delivered
            .map(|it| Arc::clone(&it.write))
            .collect::<Vec<_>>()
        {
            if self.add_if_pending(&write)
                && write.is_extension()
                && let Some(concurrent) = self.concurrent_mut(&write.key)
            {
                concurrent.expiry = concurrent.expiry.min(write.before);
            }
        }
        self.delivered.clear();
        self.reserved -= self
            .chains
            .values_mut()
            .map(Chain::forget_changes)
            .sum::<u64>();
        self.settle_without_receipts(versions);
    }

    /// Counts one second in which the home was serving, and drops the writes that the home has had
    /// for `kept` such seconds.
    pub(super) fn age(&mut self, kept: usize) {
        self.chains.shrink_to(4 * self.chains.len());
        self.delivered.push_back(self.versions.clone());
        if let Some(saved) = self.delivered.iter().nth_back(UNSAVED_WINDOW_SECONDS) {
            self.extensions.retain(|(_, id), _| !saved.has(*id));
        }
        if self.delivered.len() > kept
            && let Some(old) = self.delivered.pop_front()
        {
            self.forget_while(|_, id| old.has(id));
        }
    }

    pub(super) fn limit(&self) -> u64 {
        self.limit.unwrap_or(LOG_BYTES)
    }

    pub(super) fn set_limit(&mut self, desired: Option<u64>) {
        self.limit = desired.or(self.limit);
    }

    /// When the journal is full, drops the writes that the home has executed without the usual
    /// delay. If this replica's store lags far behind, a peer's report that the home has a write is
    /// enough.
    pub(super) fn make_room(&mut self) {
        let limit = self.limit();
        self.forget_while(|it, id| {
            it.bytes > limit && it.versions.has(id)
                || it.bytes > with_reserve(limit) && it.remembered.has(id)
        });
    }

    fn forget_while(&mut self, may_go: impl Fn(&Self, WriteId) -> bool) {
        while self
            .slots
            .front()
            .is_some_and(|it| may_go(self, it.write.id))
            && let Some(Slot { write, .. }) = self.slots.pop_front()
        {
            self.ids.remove(&write.id);
            self.extensions.remove(&(write.before.0, write.id));
            self.remove_pending(write.id);
            (self.first, self.bytes) = (self.first + 1, self.bytes - write.bytes());
        }
    }

    pub(super) fn pending(&self, id: WriteId) -> Option<&LocalWrite> {
        self.pending
            .get(&id.author)?
            .get(&id.timestamp)
            .map(Arc::as_ref)
    }

    pub(super) fn pending_count(&self) -> usize {
        self.pending.values().map(BTreeMap::len).sum()
    }

    /// The bytes that count against the size limit for clients' writes.
    pub(super) fn pending_bytes(&self) -> u64 {
        self.pending_bytes + self.reserved
    }

    /// Returns the bytes available for a rescue of `key`, which is a copy of its value for the
    /// home. A key without a reservation must not use the space reserved for other keys.
    pub(super) fn room_for_rescue(&self, key: &[u8]) -> u64 {
        let has_reservation = self.chain(key).is_some_and(|it| it.reservation() > 0);
        let taken = if has_reservation {
            self.pending_bytes
        } else {
            self.pending_bytes()
        };
        with_reserve(self.limit()).saturating_sub(taken)
    }

    pub(super) fn oldest_pending(&self) -> Option<WriteId> {
        self.pending
            .values()
            .filter_map(|it| it.values().next())
            .map(|it| it.id)
            .min()
    }

    /// Returns the last pending write of each author (the replica process that has acknowledged the
    /// write).
    pub(super) fn last_pending(&self) -> impl Iterator<Item = WriteId> {
        self.pending
            .values()
            .filter_map(|it| it.values().next_back())
            .map(|it| it.id)
    }

    /// Returns a version vector of all local writes that this replica knows: those that have come
    /// back from the home, and those still pending.
    pub(super) fn known(&self) -> VersionVector {
        self.versions.ids().chain(self.last_pending()).collect()
    }

    /// Returns up to `most` of the oldest pending writes that the version vector `sent` does not
    /// cover.
    pub(super) fn next_pending(&self, sent: &VersionVector, most: usize) -> Vec<&Arc<LocalWrite>> {
        let unsent = self.pending.iter().flat_map(|(author, it)| {
            it.range(sent.last_of(*author).saturating_add(1)..)
                .take(most)
        });
        let mut writes: Vec<_> = unsent.map(|(_, it)| it).collect();
        writes.sort_by_key(|it| it.id);
        writes.truncate(most);
        writes
    }

    pub(super) fn chain(&self, key: &[u8]) -> Option<&Chain> {
        self.chains.get(key)
    }

    pub(super) fn key_count(&self) -> usize {
        self.chains.len()
    }

    pub(super) fn concurrent_mut(&mut self, key: &[u8]) -> Option<&mut ConcurrentWrites> {
        self.chains.get_mut(key).map(Chain::concurrent_mut)
    }

    /// Keeps another datacenter's write from this log entry, if a saved copy of the key (a rescue)
    /// is on its way to the home. The write must be replayed on top of that copy.
    pub(super) fn keep_change(&mut self, entry: LogIndex, write: &KeyWrite) {
        let room = with_reserve(self.limit()).saturating_sub(self.pending_bytes());
        if let Some(command) = write.change()
            && let Some(chain) = self.chains.get_mut(&write.key)
        {
            self.reserved += chain.keep_change(entry, command, room);
        }
    }

    /// Drops the changes to `key` that `keep_change` has kept from later entries than `entry`.
    /// Returns whether the caller must read those changes from the log again.
    pub(super) fn rewind_changes(&mut self, key: &[u8], entry: LogIndex) -> bool {
        let freed = self
            .chains
            .get_mut(key)
            .and_then(|it| it.rewind_changes(entry));
        self.reserved -= freed.unwrap_or(0);
        freed.is_some()
    }

    pub(super) fn note_flush(&mut self, time: Option<u64>) {
        for chain in self.chains.values_mut() {
            chain.concurrent_mut().note_flush(time);
        }
    }

    /// Returns the keys whose values must be saved for the home (*rescued*) now, because they may
    /// expire there before their TTL extension arrives.
    ///
    /// The replica that has acknowledged the extension rescues the key first, and the other
    /// replicas do so later if needed. While the home is unreachable, extensions that it has
    /// recently executed count too, because it may have lost them in a power cut.
    pub(super) fn take_due_rescues(
        &mut self,
        own: Author,
        unix_millis: u64,
        hears_home: bool,
    ) -> BTreeSet<Bytes> {
        let near = ..(unix_millis + RESCUE_MARGIN_MS, WriteId::default());
        let is_due = |(time, id): &(u64, WriteId)| {
            id.author == own
                || unix_millis + RESCUE_MARGIN_MS / 2
                    >= (*time).max(id.unix_millis() + RESCUE_MARGIN_MS)
        };
        self.extensions
            .extract_if(near, |at, write| {
                is_due(at) && !(hears_home && self.versions.has(write.id))
            })
            .filter(|(_, it)| {
                self.chains
                    .get(&it.key)
                    .is_none_or(|chain| chain.needs_rescue(it))
            })
            .map(|(_, it)| it.key.clone())
            .collect()
    }
}

/// Returns the size limit plus 25%. The limit applies to clients' writes, but saved key values
/// (rescues) and the writes from peers may exceed it.
fn with_reserve(limit: u64) -> u64 {
    limit.saturating_add(limit / 4)
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::local::store::Expiry;
    use crate::local::write::OVERHEAD;

    fn id(timestamp: u64) -> WriteId {
        WriteId {
            timestamp,
            author: Author { number: 7 },
        }
    }

    fn change_of_expiry(timestamp: u64, before: Expiry, after: Expiry) -> LocalWrite {
        LocalWrite {
            id: id(timestamp),
            time: 0,
            key: "k".into(),
            kind: WriteKind::Expire,
            command: Bytes::new(),
            before,
            after,
            includes: VersionVector::default(),
            reserves: 0,
        }
    }

    /// Tests that a shortened TTL counts as the home's expiry time when it arrives in a full copy.
    /// Otherwise the home would treat the expired key as emptied, and would not restore it.
    #[test]
    fn a_shortening_that_comes_back_in_a_copy_is_the_expiry_time_at_the_home() {
        let mut journal = Journal::default();
        journal.insert(
            &Arc::new(change_of_expiry(1, Expiry::NEVER, Expiry(10))),
            NodeId::NONE,
        );
        journal.insert(
            &Arc::new(change_of_expiry(2, Expiry(10), Expiry(900))),
            NodeId::NONE,
        );
        journal.start_from(&std::iter::once(id(1)).collect());
        assert_eq!(journal.chain(b"k").unwrap().concurrent().expiry, Expiry(10));
    }

    #[test]
    fn extensions_keep_room_for_one_rescue_until_it_comes_or_they_are_delivered() {
        let mut journal = Journal::default();
        let steps = [
            (WriteKind::Expire, 4000),
            (WriteKind::Expire, 5000),
            (WriteKind::Rescue, 0),
            (WriteKind::Expire, 3000),
        ];
        for (timestamp, (kind, reserves)) in (1..).zip(steps) {
            let write = LocalWrite {
                kind,
                reserves,
                ..change_of_expiry(timestamp, Expiry(timestamp), Expiry(timestamp + 1))
            };
            journal.insert(&Arc::new(write), NodeId::NONE);
            assert_eq!(
                journal.pending_bytes(),
                timestamp * (1 + OVERHEAD) + reserves
            );
        }
        journal.settle(&std::iter::once(id(4)).collect());
        assert_eq!((journal.pending_bytes(), journal.key_count()), (0, 0));
    }

    #[test]
    fn a_rescue_without_a_reservation_leaves_the_room_of_other_keys() {
        let mut journal = Journal::default();
        journal.set_limit(Some(8000));
        let write = LocalWrite {
            reserves: 5000,
            ..change_of_expiry(1, Expiry(1), Expiry(2))
        };
        let free = 10_000 - write.bytes();
        journal.insert(&Arc::new(write), NodeId::NONE);
        assert_eq!(journal.room_for_rescue(b"k"), free);
        assert_eq!(journal.room_for_rescue(b"other"), free - 5000);
    }

    #[test]
    fn changes_that_are_read_again_count_once() {
        let mut journal = Journal::default();
        let rescue = Arc::new(LocalWrite {
            kind: WriteKind::Rescue,
            ..change_of_expiry(2, Expiry(9), Expiry(9))
        });
        journal.insert(
            &Arc::new(change_of_expiry(1, Expiry(5), Expiry(9))),
            NodeId::NONE,
        );
        journal.insert(&rescue, NodeId::NONE);
        let sizes = [2, 0, 1].map(|start| {
            assert!(journal.rewind_changes(b"k", LogIndex(start)));
            for entry in start + 1..=3 {
                let (key, kind, command) =
                    ("k".into(), WriteKind::Change, entry.to_string().into());
                journal.keep_change(LogIndex(entry), &KeyWrite { key, kind, command });
            }
            journal.pending_bytes()
        });
        let chain = journal.chain(b"k").unwrap();
        assert_eq!(chain.missed_by(&rescue, &chain.lives()[0]), ["1", "2", "3"]);
        assert_eq!(sizes[1], sizes[2]);
    }

    #[test]
    fn a_rescue_carries_no_change_after_one_that_found_no_room() {
        let mut journal = Journal::default();
        journal.set_limit(Some(8000));
        let rescue = Arc::new(LocalWrite {
            kind: WriteKind::Rescue,
            ..change_of_expiry(2, Expiry(9), Expiry(9))
        });
        journal.insert(
            &Arc::new(change_of_expiry(1, Expiry(5), Expiry(9))),
            NodeId::NONE,
        );
        journal.insert(&rescue, NodeId::NONE);
        for (entry, command) in (1..).zip(["first".into(), vec![0; 10_000].into(), "last".into()]) {
            let (key, kind) = ("k".into(), WriteKind::Change);
            journal.keep_change(LogIndex(entry), &KeyWrite { key, kind, command });
        }
        let chain = journal.chain(b"k").unwrap();
        assert_eq!(chain.missed_by(&rescue, &chain.lives()[0]), ["first"]);
    }
}
