//! Keeps the Raft log in memory. The log has only the latest entries, and the store holds the
//! result of all earlier entries.

mod entry;
mod reader;
mod writes;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use dynomite_protocol::home::Tally;
use dynomite_protocol::order::{EntryId, LogIndex, OrderPosition, Term};

pub(crate) use self::entry::{Entry, answers_in, put_answer};
pub(crate) use self::reader::Run;
pub use self::reader::{Cursor, LogReader, ReadError};
pub(crate) use self::writes::{KeyHash, RequestId, Source, Writes};
use crate::limits::{
    ENTRY_RETENTION, LARGE_BYTES, MESSAGE_BYTES, REQUEST_ID_RETENTION, SPARE_LOG_BYTES,
};

/// Bytes of memory that an entry uses in addition to its contents.
const OVERHEAD: u64 = 200;
/// Bytes that an entry uses in the log files on the volume (the backlog), in addition to its
/// contents.
const SAVED_OVERHEAD: u64 = 41;
/// The most terms that a heartbeat lists. A replica that has missed more elections needs a full
/// copy.
const MAX_TERMS: usize = 64;

/// A range of log entries: those after the index `after`, up to and including `last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    pub after: LogIndex,
    pub last: LogIndex,
}

impl Span {
    pub(crate) fn is_empty(self) -> bool {
        self.last <= self.after
    }
}

/// Entries that precede the start of another replica's log, with the log position before them. That
/// replica uses them to extend its log backwards.
pub(crate) type Earlier = (OrderPosition, Vec<Entry>);

/// Running totals over all entries up to one entry, in bytes.
#[derive(Debug, Clone, Copy, Default)]
struct LogTotals {
    entries: u64,
    /// Bytes of the answers in these entries, and of the answers that were sent directly instead of
    /// through the log.
    answers: u64,
    direct: u64,
    tally: Tally,
}

#[derive(Debug, Clone)]
struct Kept {
    entry: Entry,
    at: Duration,
    total: LogTotals,
    /// How many of the entry's writes this replica has acknowledged at `DC_ONE` before the entry
    /// was committed.
    acknowledged: u64,
    is_all_acknowledged: bool,
}

impl Kept {
    /// The number of requests in the entry; `None` unless they have changed the store.
    fn requests(&self) -> Option<u64> {
        let is_write = !self.entry.effects.is_empty() && self.entry.repairs().is_none();
        is_write.then(|| request_ids(&self.entry).len() as u64)
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Log {
    /// The cluster id, the id of the data before the first entry, and the commit index. See
    /// [`OrderPosition`].
    history: u64,
    base: u64,
    committed: LogIndex,

    /// Ticks since the log got its final entry, which switches leader-based replication off.
    ended_ticks: u32,
    /// The index just before the first entry in memory.
    first: LogIndex,
    /// What `first` was before any entry was compacted.
    start: LogIndex,
    entries: VecDeque<Kept>,
    /// The last entry of each term, from the term of `first` on.
    terms: Vec<EntryId>,
    /// The last entry at or before `first` that an elected leader has written. A leader without a
    /// majority is *unelected*, and its entries do not count here.
    first_elected: EntryId,
    first_total: LogTotals,
    /// The index and the size of each large entry.
    large: Vec<(LogIndex, u64)>,
    /// For each *repair entry*, which resends the values of keys, the range of entries that it
    /// replaces. The repair entry directly follows that range.
    repairs: VecDeque<Span>,
    /// Entries that were acknowledged at `DC_ONE` and compacted before they committed: the newest
    /// index, and their number of writes.
    dropped_unconfirmed: (LogIndex, u64),
    /// For each coordinator (an engine that sends client requests), its last request id in the
    /// whole log. Used to recognise retries.
    last_ids: BTreeMap<u64, u64>,
    /// The last request id of each coordinator in the compacted entries, with the time of
    /// compaction.
    dropped_ids: BTreeMap<u64, (u64, Duration)>,
}

impl Log {
    /// The log of a store that has executed the entries up to `position`.
    pub(crate) fn at(position: &OrderPosition) -> Self {
        Self {
            history: position.history,
            base: position.base,
            committed: position.committed,
            first: position.last,
            start: position.last,
            terms: vec![position.entry()],
            first_elected: position.elected,
            first_total: LogTotals {
                tally: position.tally,
                ..LogTotals::default()
            },
            dropped_unconfirmed: (position.last, position.unconfirmed),
            ..Self::default()
        }
    }

    pub(crate) fn start(&self) -> LogIndex {
        self.start
    }

    pub(crate) fn history(&self) -> u64 {
        self.history
    }

    pub(crate) fn set_history(&mut self, history: u64) {
        self.history = history;
    }

    pub(crate) fn base(&self) -> u64 {
        self.base
    }

    pub(crate) fn set_base(&mut self, base: u64) {
        self.base = base;
    }

    /// Whether the log has a `base`, the id of the store's data before the first entry. A new log
    /// gets that id once its store has reported its key count.
    pub(crate) fn has_base(&self) -> bool {
        self.base != 0
    }

    pub(crate) fn committed(&self) -> LogIndex {
        self.committed
    }

    /// Advances the commit index. It stops at the last entry, because a follower may learn of
    /// commits before it has their entries.
    pub(crate) fn commit(&mut self, number: LogIndex) {
        self.committed = self.committed.max(number.min(self.last()));
    }

    pub(crate) fn tick(&mut self) {
        self.ended_ticks += u32::from(self.has_ended());
    }

    pub(crate) fn ended_ticks(&self) -> u32 {
        self.ended_ticks
    }

    pub(crate) fn first(&self) -> LogIndex {
        self.first
    }

    pub(crate) fn last(&self) -> LogIndex {
        self.first + self.entries.len() as u64
    }

    /// The last entry of each recent term.
    pub(crate) fn terms(&self) -> &[EntryId] {
        &self.terms[self.terms.len().saturating_sub(MAX_TERMS)..]
    }

    /// How many of the entries in memory have this index or a lower index.
    fn index_after(&self, number: LogIndex) -> usize {
        let count = usize::try_from(number.since(self.first)).unwrap_or(usize::MAX);
        count.min(self.entries.len())
    }

    pub(crate) fn after(&self, number: LogIndex) -> impl DoubleEndedIterator<Item = &Entry> {
        let kept = self.entries.range(self.index_after(number)..);
        kept.map(|kept| &kept.entry)
    }

    /// The entries after `after`, up to `last`.
    pub(crate) fn between(&self, after: LogIndex, last: LogIndex) -> impl Iterator<Item = &Entry> {
        self.after(after).take_while(move |it| it.id.number <= last)
    }

    pub(crate) fn within(&self, span: Span) -> impl Iterator<Item = &Entry> {
        self.between(span.after, span.last)
    }

    pub(crate) fn has_effects_after(&self, number: LogIndex) -> bool {
        self.after(number).any(|it| !it.effects.is_empty())
    }

    /// For each repair entry after the index `number`, returns the range of entries that it
    /// replaces. A repair entry holds the current values of all keys that those entries wrote.
    pub(crate) fn repairs_after(&self, number: LogIndex) -> impl Iterator<Item = &Span> {
        self.repairs
            .range(self.repairs.partition_point(|it| it.last < number)..)
    }

    /// Returns the index of the first later repair entry that replaces all entries in `span`.
    pub(crate) fn repair_of(&self, span: Span) -> Option<LogIndex> {
        let mut later = self.repairs_after(span.last);
        later
            .find(|it| it.after <= span.after)
            .map(|it| it.last + 1)
    }

    /// Whether the last entry is a *salvage*. A replica writes such an entry, with its own store's
    /// values, after the store has rejected a replicated command and no leader could repair it.
    pub(crate) fn ends_in_salvage(&self) -> bool {
        self.repairs
            .back()
            .is_some_and(|it| it.is_empty() && it.last + 1 == self.last())
    }

    /// Returns the entries after the index `number`, as many as fit into one message.
    pub(crate) fn piece_after(&self, number: LogIndex) -> impl Iterator<Item = &Entry> {
        let mut bytes = 0;
        self.after(number).take_while(move |entry| {
            let before = bytes;
            bytes += entry.bytes() + 64;
            before < MESSAGE_BYTES
        })
    }

    /// Returns the entries after the index `number`. Each comes with a flag: whether this replica
    /// counts it as acknowledged to a client at `DC_ONE`.
    pub(crate) fn with_acknowledgements_after(
        &self,
        number: LogIndex,
    ) -> impl Iterator<Item = (&Entry, bool)> {
        let kept = self.entries.range(self.index_after(number)..);
        kept.map(|kept| (&kept.entry, kept.acknowledged > 0))
    }

    pub(crate) fn bytes_after(&self, number: LogIndex) -> u64 {
        self.total_at(self.last()).entries - self.total_at(number).entries
    }

    /// Returns the bytes of the entries after `number`, plus the bytes of their answers that were
    /// sent to followers outside the log.
    pub(crate) fn traffic_after(&self, number: LogIndex) -> u64 {
        self.bytes_after(number) + self.total_at(self.last()).direct - self.total_at(number).direct
    }

    pub(crate) fn answer_bytes(&self) -> u64 {
        self.total_at(self.last()).answers - self.first_total.answers
    }

    /// Adds to the last entry the bytes of its answers that were sent directly instead of through
    /// the log.
    pub(crate) fn note_direct_answers(&mut self, bytes: usize) {
        if let Some(last) = self.entries.back_mut() {
            last.total.direct += bytes as u64;
        }
    }

    pub(crate) fn tally_at(&self, number: LogIndex) -> Tally {
        self.total_at(number).tally
    }

    /// Continues the running count of writes (the tally) from this replica's `former` log. That is
    /// needed if this log has just begun from store files without an exact log position. Such files
    /// may be far ahead of their saved count, because a leader saves the count only at the start of
    /// its term.
    pub(crate) fn continue_tally(&mut self, former: &OrderPosition) {
        let rank = |it: Tally| (it.fork, it.writes);
        if self.entries.is_empty()
            && !self.term_at(self.last()).is_elected()
            && former.history == self.history()
            && rank(former.tally) > rank(self.first_total.tally)
        {
            self.first_total.tally = former.tally;
        }
    }

    fn total_at(&self, number: LogIndex) -> LogTotals {
        let index = self.index_after(number).checked_sub(1);
        index.map_or(self.first_total, |index| self.entries[index].total)
    }

    pub(crate) fn term_at(&self, number: LogIndex) -> Term {
        let run = self.terms.iter().find(|run| run.number >= number);
        run.map_or_default(|run| run.term)
    }

    /// Whether the log contains the entry `id`, or begins directly after it.
    pub(crate) fn reaches(&self, id: EntryId) -> bool {
        (self.first..=self.last()).contains(&id.number) && self.term_at(id.number) == id.term
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.entries.back().is_some_and(|kept| kept.entry.ends)
    }

    pub(crate) fn last_elected(&self) -> EntryId {
        self.elected_at(self.last())
    }

    fn elected_at(&self, number: LogIndex) -> EntryId {
        let mut elected = self.first_elected;
        for run in &self.terms {
            if run.term.is_elected() {
                elected = EntryId {
                    term: run.term,
                    number: run.number.min(number),
                };
            }
            if run.number >= number {
                break;
            }
        }
        elected
    }

    /// Returns the log position at the entry `number`. [`OrderPosition::unconfirmed`] is left at 0,
    /// because computing it takes a scan.
    pub(crate) fn position_at(&self, number: LogIndex) -> OrderPosition {
        OrderPosition {
            history: self.history,
            base: self.base,
            term: self.term_at(number),
            last: number,
            elected: self.elected_at(number),
            committed: self.committed.min(number),
            unconfirmed: 0,
            in_sync: false,
            confirmed: None,

            tally: self.tally_at(number),
        }
    }

    pub(crate) fn position(&self) -> OrderPosition {
        self.position_at(self.last())
    }

    /// How many writes were acknowledged to clients at `DC_ONE` and are not committed yet.
    pub(crate) fn unconfirmed(&self) -> u64 {
        self.acknowledged_writes_after(self.committed)
    }

    /// How many writes after `number` were acknowledged at `DC_ONE`. `number` must not be below the
    /// commit index.
    pub(crate) fn acknowledged_writes_after(&self, number: LogIndex) -> u64 {
        self.count_writes_after(number, |it| it.acknowledged)
    }

    /// Like [`Self::acknowledged_writes_after`], with the requests at `DC_ONE` that another replica
    /// may have answered.
    pub(crate) fn most_writes_after(&self, number: LogIndex) -> u64 {
        self.count_writes_after(number, |it| {
            let requests = it.requests().filter(|_| it.entry.is_at_one());
            it.acknowledged.max(requests.unwrap_or(0))
        })
    }

    fn count_writes_after(&self, number: LogIndex, writes: fn(&Kept) -> u64) -> u64 {
        let (newest, count) = self.dropped_unconfirmed;
        let dropped = if newest > number { count } else { 0 };
        let kept = self.entries.range(self.index_after(number)..);
        dropped + kept.map(writes).sum::<u64>()
    }

    pub(crate) fn acknowledge(&mut self, number: LogIndex, writes: u64) {
        if let Some(index) = self.index_after(number).checked_sub(1) {
            // Do not count an entry that only restores key values (a repair or salvage), because it
            // answers its requests with errors. No leader must merge its values as if they were
            // acknowledged writes.
            let kept = &mut self.entries[index];
            if kept.entry.repairs().is_none() && !kept.is_all_acknowledged {
                kept.acknowledged += writes;
            }
        }
    }

    /// Counts all writes of `term` after the index `after` as acknowledged. `term` belongs to a
    /// leader without a majority. Any replica may have answered those writes, and that replica may
    /// be unable to join the next leader.
    pub(crate) fn acknowledge_all(&mut self, term: Term, after: LogIndex) {
        let start = self.index_after(after);
        for kept in self.entries.range_mut(start..) {
            if kept.entry.id.term == term
                && let Some(writes) = kept.requests()
            {
                (kept.acknowledged, kept.is_all_acknowledged) =
                    (writes.max(kept.acknowledged), true);
            }
        }
    }

    /// Returns the entries after `after`, up to `first`, as far as this log has them. They are for
    /// a replica whose log begins after `first`, and that needs to extend it backwards.
    pub(crate) fn earlier(&self, after: LogIndex, first: LogIndex) -> Option<Earlier> {
        let after = after.max(self.first);
        let entries: Vec<_> = self.between(after, first).cloned().collect();
        (!entries.is_empty()).then(|| (self.position_at(after), entries))
    }

    /// Extends the log backwards with the entries after `start`. Does nothing unless they end
    /// directly before the first entry.
    pub(crate) fn prepend(&mut self, now: Duration, start: &OrderPosition, earlier: Vec<Entry>) {
        let first = self.position_at(self.first).entry();
        let is_run = (start.last.0 + 1..)
            .zip(&earlier)
            .all(|(at, it)| it.id.number.0 == at);
        if !is_run || earlier.last().is_none_or(|it| it.id != first) {
            return;
        }
        let mut log = Self::at(start);
        (log.history, log.base, log.committed) = (self.history, self.base, self.committed);
        log.first_total.tally = self.first_total.tally;
        for entry in earlier {
            let (term, before) = (entry.id.term, log.last());
            log.append(now, entry);
            if !term.is_elected() {
                log.acknowledge_all(term, before);
            }
        }
        for kept in self.entries.drain(..) {
            log.append(kept.at, kept.entry);
            if let Some(last) = log.entries.back_mut() {
                (last.acknowledged, last.is_all_acknowledged) =
                    (kept.acknowledged, kept.is_all_acknowledged);
            }
        }
        for (origin, (id, at)) in &self.dropped_ids {
            log.learn_ids(*at, &[(*origin, *id)]);
        }
        *self = log;
    }

    /// Returns the last entry that this log shares with another log. `None` if either log has
    /// compacted a later entry. `first` and `terms` come from the other replica's heartbeat. If
    /// that replica leads, its log may have grown since, but only in the term `leads`.
    pub(crate) fn common_with(
        &self,
        first: LogIndex,
        terms: &[EntryId],
        leads: Option<Term>,
    ) -> Option<EntryId> {
        last_shared(&self.terms, terms, leads).filter(|id| id.number >= first.max(self.first))
    }

    pub(crate) fn append(&mut self, now: Duration, entry: Entry) {
        // Crash on a gap, because entries are looked up by their offset. After a gap, a store would
        // get different entries than its log position says.
        assert_eq!(entry.id.number, self.last() + 1, "the log must have no gap");
        match self.terms.last_mut() {
            Some(run) if run.term == entry.id.term => *run = entry.id,
            _ => self.terms.push(entry.id),
        }
        note_ids(&entry, |origin, id| raise(&mut self.last_ids, origin, id));
        let bytes = entry.bytes() as u64;
        let mut total = self.total_at(self.last());
        total.entries += bytes + OVERHEAD;
        total.answers += entry.answers.len() as u64;
        total.tally = entry.tally().unwrap_or(total.tally);
        if !total.tally.is_empty() {
            total.tally.bytes = total.tally.bytes.saturating_add(bytes + SAVED_OVERHEAD);
        }
        if entry.bytes() >= LARGE_BYTES {
            self.large.push((entry.id.number, bytes));
        }
        self.repairs.extend(entry.repairs());
        self.entries.push_back(Kept {
            total,
            entry,
            at: now,
            acknowledged: 0,
            is_all_acknowledged: false,
        });
    }

    pub(crate) fn truncate(&mut self, common: EntryId) {
        self.entries.truncate(self.index_after(common.number));
        self.terms.retain(|run| run.number < common.number);
        self.terms.push(common);
        self.large.retain(|(number, _)| *number <= common.number);
        self.repairs.retain(|it| it.last < common.number);
        self.committed = self.committed.min(common.number);
        self.last_ids = self.ids_up_to(common.number);
    }

    /// Returns the id of the last executed request from the engine `origin`, or 0 if there was
    /// none.
    pub(crate) fn last_id(&self, origin: u64) -> u64 {
        self.last_ids.get(&origin).copied().unwrap_or(0)
    }

    pub(crate) fn ids_up_to(&self, number: LogIndex) -> BTreeMap<u64, u64> {
        let dropped = self.dropped_ids.iter();
        let mut ids: BTreeMap<_, _> = dropped.map(|(origin, (id, _))| (*origin, *id)).collect();
        for kept in self.entries.range(..self.index_after(number)) {
            note_ids(&kept.entry, |origin, id| raise(&mut ids, origin, id));
        }
        ids
    }

    /// Records the request ids of entries that this replica got as part of a full copy, and so
    /// never had in its log.
    pub(crate) fn learn_ids(&mut self, now: Duration, ids: &[(u64, u64)]) {
        for &(origin, id) in ids {
            raise(&mut self.last_ids, origin, id);
            let known = self.dropped_ids.entry(origin).or_default();
            *known = (known.0.max(id), now);
        }
    }

    /// Drops the entries that no replica needs any more, and the oldest entries of a full log. The
    /// entries after `needed` always stay. `at_peers` is the lowest commit index of all peers and
    /// other readers of the log, such as other datacenters.
    pub(crate) fn compact(
        &mut self,
        now: Duration,
        needed: LogIndex,
        at_peers: LogIndex,
        capacity: u64,
    ) {
        let everywhere = at_peers.min(self.committed);
        // Never drop the final entry that switches leader-based replication off, because
        // `has_ended` depends on it.
        let needed = needed.min(self.last().back(u64::from(self.has_ended())));
        // The largest entry does not count against the capacity, so that one huge request cannot
        // push out the entries that a replica needs.
        let largest = self.large.iter().map(|(_, bytes)| *bytes).max();
        let capacity = capacity.saturating_add(largest.unwrap_or(0));
        self.trim(now, |number, age, bytes| {
            let is_spare =
                number <= everywhere && (age >= ENTRY_RETENTION || bytes > SPARE_LOG_BYTES);
            number <= needed && (is_spare || bytes > capacity)
        });
    }

    /// Drops the oldest entries while `may_go(number, age, bytes of the log)` holds.
    fn trim(&mut self, now: Duration, may_go: impl Fn(LogIndex, Duration, u64) -> bool) {
        while let Some(kept) = self.entries.front() {
            let number = self.first + 1;
            let age = now.saturating_sub(kept.at);
            if !may_go(number, age, self.bytes_after(self.first)) {
                break;
            }
            if kept.acknowledged > 0 && number > self.committed {
                let (newest, count) = self.dropped_unconfirmed;
                let count = if newest > self.committed { count } else { 0 };
                self.dropped_unconfirmed = (number, count + kept.acknowledged);
            }
            note_ids(&kept.entry, |origin, id| {
                let known = self.dropped_ids.entry(origin).or_default();
                *known = (known.0.max(id), now);
            });
            self.first_elected = self.elected_at(number);
            self.first_total = kept.total;
            self.first = number;
            self.entries.pop_front();
            self.large.retain(|(large, _)| *large > number);
            self.repairs.pop_front_if(|it| it.last < number);
            self.terms.retain(|run| run.number >= number);
        }
    }

    pub(crate) fn forget_origins(&mut self, now: Duration) {
        self.dropped_ids.retain(|origin, (id, at)| {
            let is_old = now.saturating_sub(*at) >= REQUEST_ID_RETENTION;
            if is_old && self.last_ids.get(origin) == Some(id) {
                self.last_ids.remove(origin);
            }
            !is_old
        });
    }
}

/// The last entry that two logs share. Each log is given as the last entry of each of its terms.
/// The `other` log may have grown in the term `leads`.
pub(crate) fn last_shared(
    one: &[EntryId],
    other: &[EntryId],
    leads: Option<Term>,
) -> Option<EntryId> {
    one.iter().rev().find_map(|own| {
        if Some(own.term) == leads {
            return Some(*own);
        }
        let theirs = other.iter().find(|run| run.term == own.term)?;
        Some(*own.min(theirs))
    })
}

/// Returns the sending engine's id and the request id of each request that has its answer in this
/// entry.
pub(crate) fn request_ids(entry: &Entry) -> Vec<(u64, u64)> {
    let mut ids = Vec::new();
    note_ids(entry, |origin, id| ids.push((origin, id)));
    ids
}

/// For each engine that has sent requests in these entries, returns its last request id.
pub(crate) fn last_ids<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<(u64, u64)> {
    let mut ids = BTreeMap::new();
    for entry in entries {
        note_ids(entry, |origin, id| raise(&mut ids, origin, id));
    }
    ids.into_iter().collect()
}

fn raise(ids: &mut BTreeMap<u64, u64>, origin: u64, id: u64) {
    let last = ids.entry(origin).or_default();
    *last = id.max(*last);
}

fn note_ids(entry: &Entry, mut note: impl FnMut(u64, u64)) {
    answers_in(&entry.answers)
        .filter(|(_, id, _)| *id != 0)
        .for_each(|(origin, id, _)| note(origin, id));
}

#[cfg(test)]
mod tests {

    use super::*;

    pub(super) fn id(counter: u64, number: u64) -> EntryId {
        let term = Term { counter, leader: 1 };
        EntryId {
            term,
            number: LogIndex(number),
        }
    }

    pub(super) fn log(counters: &[u64]) -> Log {
        let mut log = Log::at(&OrderPosition::default());
        for (&counter, number) in counters.iter().zip(1..) {
            let entry = Entry {
                id: id(counter, number),
                ..Entry::default()
            };
            log.append(Duration::ZERO, entry);
        }
        log
    }

    #[test]
    fn two_logs_share_the_shorter_run_of_their_last_common_term() {
        let (own, mut leader) = (log(&[1, 1, 1, 1]), log(&[1, 1, 2, 2, 2]));
        let common =
            |leader: &Log| own.common_with(leader.first(), leader.terms(), Some(id(2, 0).term));
        assert_eq!(common(&leader), Some(id(1, 2)));
        leader.trim(Duration::ZERO, |number, _, _| number <= LogIndex(2));
        assert_eq!(common(&leader), Some(id(1, 2)));
        leader.trim(Duration::ZERO, |number, _, _| number <= LogIndex(3));
        assert_eq!(common(&leader), None);
    }

    #[test]
    fn unelected_entries_do_not_raise_a_position() {
        let mut own = log(&[1, 1, 0, 0]);
        assert_eq!(own.position().elected, id(1, 2));
        assert_eq!(own.position_at(LogIndex(1)).elected, id(1, 1));
        own.trim(Duration::ZERO, |number, _, _| number <= LogIndex(3));
        assert_eq!(
            (own.position().elected, own.last()),
            (id(1, 2), LogIndex(4))
        );
    }
}
