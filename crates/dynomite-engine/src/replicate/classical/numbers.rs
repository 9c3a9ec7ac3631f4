//! Numbers leaderless writes, so that a replica can detect missed writes. Each coordinator (a node
//! that receives client requests) numbers its writes to each token. This module tracks the next
//! number to assign, and which numbers of each coordinator have arrived here.
//!
//! ```text
//!  as coordinator   given[token]: 41 ──▶ the write gets 42; kept when at least one node took it
//!  as replica       source: last 41   ──▶ 42 arrives    41 or less: late, refused    44: 42-43 missing
//! ```
//!
//! A *source* is a coordinator as a replica sees it. Only the newest connection on which the
//! coordinator has introduced itself counts. While the node *captures* writes (holds them back in
//! `WRITES_ONLY`), each source also records the number from which all its writes are held here.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use dynomite_protocol::received::{MAX_SOURCES, Received, SOURCE_RETENTION, Source};
use dynomite_protocol::token::Token;
use slotmap::SlotMap;

use crate::interface::SessionId;
use crate::link::{SourceId, WriteNumber};

/// Every coordinator that is running and can reach this node connects within this time.
pub(super) const RECONNECT_WINDOW: Duration = Duration::from_secs(10);

/// Since when a coordinator has had no connection to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Closed {
    at: Duration,
    /// How long the coordinator had already been disconnected at `at`, according to the donor that
    /// this record was copied from.
    before: Duration,
}

impl Closed {
    fn age(self, now: Duration) -> Duration {
        self.before + now.saturating_sub(self.at)
    }
}

#[derive(Debug)]
struct Coordinator {
    name: Arc<str>,
    source: Source,
    /// The connection on which the coordinator last introduced itself; `None` for the local engine.
    session: Option<SessionId>,
    closed: Option<Closed>,
    /// During a warm-up, the number from which this node has held back all writes of the
    /// coordinator.
    captured_from: Option<u64>,
}

/// Whether the held writes have no gap, so that they can be applied on top of a donor's copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Capture {
    /// The state is not `WRITES_ONLY`.
    Off,
    /// Every write since the start of `WRITES_ONLY` is held.
    On,
    /// Some writes were refused during `WRITES_ONLY`, so the held writes have a gap.
    Void,
}

/// The write numbers that this node has assigned as a coordinator, and those that it has received
/// as a replica.
#[derive(Debug)]
pub(crate) struct Numbers {
    given: BTreeMap<Token, u64>,
    sources: SlotMap<SourceId, Coordinator>,
    by_name: HashMap<Arc<str>, SourceId>,
    /// The local engine as a source.
    own: SourceId,
    capture: Capture,
}

impl Numbers {
    pub(crate) fn new(incarnation: &str) -> Self {
        let mut numbers = Self {
            given: BTreeMap::new(),
            sources: SlotMap::with_key(),
            by_name: HashMap::new(),
            own: SourceId::default(),
            capture: Capture::Off,
        };
        numbers.own = numbers.source_named(incarnation);
        numbers
    }

    /// The id under which this node tracks the writes of the coordinator `name`. Adds the
    /// coordinator if it is unknown.
    fn source_named(&mut self, name: &str) -> SourceId {
        if let Some(id) = self.by_name.get(name) {
            return *id;
        }
        let name: Arc<str> = name.into();
        let id = self.sources.insert(Coordinator {
            name: Arc::clone(&name),
            source: Source::default(),
            session: None,
            closed: None,
            captured_from: None,
        });
        self.by_name.insert(name, id);
        id
    }

    pub(crate) fn given(&self, token: Token) -> u64 {
        self.given.get(&token).copied().unwrap_or(0)
    }

    /// The sequence number that this node's next write to a token gets.
    pub(super) fn next(&self, token: Token) -> WriteNumber {
        WriteNumber {
            source: self.own,
            number: self.given(token) + 1,
        }
    }

    /// Marks the number as used, because at least one node has accepted the write.
    pub(super) fn use_up(&mut self, token: Token, tag: WriteNumber) {
        self.given.insert(token, tag.number);
    }

    pub(super) fn is_own(&self, tag: WriteNumber) -> bool {
        tag.source == self.own
    }

    pub(super) fn capture(&self) -> Capture {
        self.capture
    }

    /// Records that a write was refused during a warm-up, so that the held-back writes have a gap.
    pub(super) fn void_capture(&mut self) {
        if self.capture == Capture::On {
            self.capture = Capture::Void;
        }
    }

    /// Records that a coordinator (a node that sends numbered writes) has introduced itself on a
    /// connection. Returns the coordinator's id and its previous connection. The caller must ignore
    /// whatever still arrives over the previous connection.
    pub(crate) fn introduced(
        &mut self,
        name: &str,
        session: SessionId,
        given: u64,
    ) -> (SourceId, Option<SessionId>) {
        let id = self.source_named(name);
        let capturing = self.capture != Capture::Off;
        let mut former = None;
        if let Some(known) = self.sources.get_mut(id) {
            former = known.session.replace(session).filter(|old| *old != session);
            known.closed = None;
            known.source.given(given);
            known.captured_from = capturing.then_some(known.source.last + 1);
        }
        (id, former)
    }

    /// Records that a coordinator's connection has closed.
    pub(super) fn session_ended(&mut self, now: Duration, source: SourceId, session: SessionId) {
        let known = self.sources.get_mut(source);
        if let Some(known) = known.filter(|known| known.session == Some(session)) {
            known.session = None;
            known.captured_from = None;
            known.closed = Some(Closed {
                at: now,
                before: Duration::ZERO,
            });
        }
    }

    /// Whether a write is a duplicate, or arrives after it was already counted as missed.
    pub(crate) fn is_late(&self, tag: WriteNumber) -> bool {
        let known = self.sources.get(tag.source);
        known.is_none_or(|known| tag.number <= known.source.last)
    }

    /// Records that a write was accepted: it is in the store's queue, or held back.
    pub(super) fn arrived(&mut self, tag: WriteNumber) {
        if let Some(known) = self.sources.get_mut(tag.source) {
            let expected = known.source.last + 1;
            known.source.arrived(tag.number);
            if tag.number > expected && known.captured_from.is_some() {
                known.captured_from = Some(tag.number);
            }
        }
    }

    /// Records that the coordinator has assigned all numbers up to this one. Writes that have not
    /// arrived count as missed.
    pub(crate) fn passed(&mut self, tag: WriteNumber) {
        if let Some(known) = self.sources.get_mut(tag.source)
            && tag.number > known.source.last
        {
            known.source.given(tag.number);
            if known.captured_from.is_some() {
                known.captured_from = Some(tag.number + 1);
            }
        }
    }

    /// Records an accepted write as missed, because it did not reach the store or its outcome is
    /// unknown.
    pub(crate) fn lost(&mut self, tag: WriteNumber) {
        if let Some(known) = self.sources.get_mut(tag.source) {
            known.source.lost(tag.number);
        }
    }

    pub(crate) fn name(&self, source: SourceId) -> &str {
        self.sources
            .get(source)
            .map_or("", |known| known.name.as_ref())
    }

    pub(crate) fn received(&self, now: Duration) -> Received {
        let sources = self.sources.values().map(|known| {
            let mut source = known.source.clone();
            source.closed_seconds = known.closed.map(|closed| closed.age(now).as_secs());
            (known.name.to_string(), source)
        });
        sources.collect()
    }

    /// For how long a coordinator has had no connection to this node.
    pub(super) fn absence(&self, now: Duration, name: &str) -> Duration {
        let known = self.by_name.get(name).and_then(|it| self.sources.get(*it));
        known.map_or(now, |it| it.closed.map_or(Duration::ZERO, |it| it.age(now)))
    }

    /// How many numbered writes this node has missed.
    pub(crate) fn missing(&self) -> u64 {
        let sources = self.sources.values();
        sources.map(|known| known.source.missed()).sum()
    }

    pub(crate) fn sources(&self) -> usize {
        self.sources.len()
    }

    /// Records that a warm-up starts to hold back every write. For each connected coordinator
    /// (sender of writes), the held-back writes begin with that coordinator's next number.
    pub(super) fn begin_capture(&mut self) {
        self.capture = Capture::On;
        for (id, known) in &mut self.sources {
            let connected = known.session.is_some() || id == self.own;
            known.captured_from = connected.then_some(known.source.last + 1);
        }
    }

    pub(super) fn end_capture(&mut self) {
        self.capture = Capture::Off;
        for known in self.sources.values_mut() {
            known.captured_from = None;
        }
    }

    /// For each coordinator, the number from which this node has held back all its writes. The key
    /// is the coordinator's incarnation, which identifies its process.
    pub(super) fn captured_from(&self) -> BTreeMap<String, u64> {
        let sources = self.sources.values();
        sources
            .filter_map(|known| Some((known.name.to_string(), known.captured_from?)))
            .collect()
    }

    /// Called when the store has become a copy with exactly the writes that `donor` lists. Returns
    /// the last number that this node had seen from each coordinator (sender of writes). Writes up
    /// to that number count as missed, unless they are in the copy or held back.
    pub(crate) fn adopt(&mut self, now: Duration, donor: &Received) -> Vec<WriteNumber> {
        // Forget a long-disconnected coordinator that the donor does not know, because another copy
        // from this donor could never fill a gap in that coordinator's numbers.
        let is_kept = |it: &Coordinator| {
            it.closed.is_none_or(|it| it.age(now) < RECONNECT_WINDOW)
                || donor.sources().contains_key(&*it.name)
        };
        self.sources.retain(|_, it| is_kept(it));
        self.by_name.retain(|_, id| self.sources.contains_key(*id));
        let last = |(source, known): (SourceId, &Coordinator)| WriteNumber {
            source,
            number: known.source.last,
        };
        let seen = self.sources.iter().map(last).collect();
        for known in self.sources.values_mut() {
            known.source = Source::default();
        }
        for (name, theirs) in donor.sources() {
            let id = self.source_named(name);
            let own = id == self.own;
            if let Some(known) = self.sources.get_mut(id) {
                known.source = Source {
                    closed_seconds: None,
                    ..theirs.clone()
                };
                if known.session.is_none() && !own {
                    let before = Duration::from_secs(theirs.closed_seconds.unwrap_or(0));
                    known.closed = Some(Closed { at: now, before });
                }
            }
        }
        seen
    }

    /// Called when leaderless replication resumes. Records the entries of the leader's log as if
    /// they were the numbered writes of one stopped node. Writes that were missed before there was
    /// a leader still count as missed, because only a full copy restores them, and none may have
    /// been made.
    pub(super) fn restart_account(&mut self, now: Duration, name: &str, source: Source) {
        let id = self.source_named(name);
        if let Some(known) = self.sources.get_mut(id) {
            known.source = source;
            known.closed = Some(Closed {
                at: now,
                before: Duration::ZERO,
            });
        }
    }

    /// Forgets all missed writes. Called when the store was copied from a donor without an exact
    /// cutover, so this node can only assume that it has all writes so far.
    pub(crate) fn trust(&mut self) {
        for known in self.sources.values_mut() {
            known.source.missing.clear();
        }
    }

    pub(super) fn prune(&mut self, now: Duration) {
        let age = |known: &Coordinator| known.closed.map(|closed| closed.age(now));
        let surplus = self.sources.len().saturating_sub(MAX_SOURCES);
        let mut gone: Vec<(Duration, SourceId)> = self
            .sources
            .iter()
            .filter_map(|(id, known)| Some((age(known)?, id)))
            .filter(|(age, _)| surplus > 0 || *age >= SOURCE_RETENTION)
            .collect();
        gone.sort_unstable_by(|a, b| b.cmp(a));
        for (index, (age, id)) in gone.into_iter().enumerate() {
            if index >= surplus && age < SOURCE_RETENTION {
                return;
            }
            if let Some(known) = self.sources.remove(id) {
                self.by_name.remove(&known.name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn names(numbers: &Numbers) -> Vec<String> {
        let received = numbers.received(Duration::ZERO);
        received.sources().keys().cloned().collect()
    }

    #[test]
    fn only_disconnected_coordinators_are_forgotten_after_their_time() {
        let mut numbers = Numbers::new("own");
        let (gone, _) = numbers.introduced("gone", SessionId::default(), 3);
        numbers.introduced("here", SessionId::default(), 3);
        numbers.session_ended(SECOND, gone, SessionId::default());
        numbers.prune(SOURCE_RETENTION);
        assert_eq!(names(&numbers), ["gone", "here", "own"]);
        numbers.prune(SOURCE_RETENTION + SECOND);
        assert_eq!(names(&numbers), ["here", "own"]);
        numbers.introduced("gone", SessionId::default(), 4);
        let again = numbers.received(Duration::ZERO);
        assert_eq!(again.sources()["gone"].missing, [(1, 4)]);
    }

    #[test]
    fn the_longest_gone_are_forgotten_when_there_are_too_many() {
        let mut numbers = Numbers::new("own");
        for number in 0..u64::try_from(MAX_SOURCES).unwrap() + 9 {
            let name = format!("c{number:05}");
            let (source, _) = numbers.introduced(&name, SessionId::default(), 1);
            let at = Duration::from_millis(number);
            numbers.session_ended(at, source, SessionId::default());
        }
        numbers.prune(SECOND * 60);
        assert_eq!(numbers.sources(), MAX_SOURCES);
        assert_eq!(names(&numbers)[0], "c00010");
    }

    #[test]
    fn a_copy_brings_the_age_of_what_its_donor_knew() {
        let mut numbers = Numbers::new("own");
        numbers.introduced("connected", SessionId::default(), 2);
        let source = |last, closed_seconds| Source {
            last,
            closed_seconds,
            ..Source::default()
        };
        let donor: Received = [
            ("connected".to_owned(), source(5, None)),
            ("gone".to_owned(), source(7, Some(100))),
            ("own".to_owned(), source(9, None)),
        ]
        .into_iter()
        .collect();
        numbers.adopt(SECOND, &donor);
        let received = numbers.received(SECOND * 11);
        assert_eq!(received.sources()["connected"], source(5, None));
        assert_eq!(received.sources()["gone"], source(7, Some(110)));
        assert_eq!(received.sources()["own"], source(9, None));
    }

    #[test]
    fn a_copy_forgets_the_ended_coordinators_that_its_donor_does_not_know() {
        let mut numbers = Numbers::new("own");
        for (name, ended) in [("gone", SECOND), ("just gone", RECONNECT_WINDOW)] {
            let (source, _) = numbers.introduced(name, SessionId::default(), 3);
            numbers.session_ended(ended, source, SessionId::default());
        }
        numbers.adopt(RECONNECT_WINDOW + SECOND, &Received::default());
        assert_eq!(names(&numbers), ["just gone", "own"]);
    }

    #[test]
    fn a_gap_moves_the_beginning_of_a_capture() {
        let mut numbers = Numbers::new("own");
        let session = SessionId::default();
        let (source, _) = numbers.introduced("c", session, 2);
        numbers.begin_capture();
        let from = |numbers: &Numbers| numbers.captured_from().get("c").copied();
        let tag = |number| WriteNumber { source, number };
        assert_eq!(from(&numbers), Some(3));
        numbers.arrived(tag(3));
        assert_eq!(from(&numbers), Some(3));
        numbers.arrived(tag(6));
        assert_eq!(from(&numbers), Some(6), "4 and 5 are missing");
        numbers.passed(tag(8));
        assert_eq!(from(&numbers), Some(9), "7 and 8 are missing");
        numbers.session_ended(SECOND, source, session);
        assert_eq!(from(&numbers), None);
        numbers.introduced("c", session, 10);
        assert_eq!(from(&numbers), Some(11));
    }
}
