//! Remembers the local writes that the home has lost, and then regained as part of a *rescue*: a
//! copy of a key's complete value from another datacenter. The home must skip these writes when
//! that datacenter sends them again.
//!
//! The list is kept in an internal key of the store, called the *record*, next to the version
//! vector. That is because another leader may receive the repeated writes. A leader reads the
//! record once and then appends to it, so the cost of a batch of writes does not grow with the
//! record.

use std::collections::BTreeMap;

use dynomite_protocol::order::RESCUED_KEY;

use super::store::Step;
use super::versions::VersionVector;
use super::write::{Author, WriteId};
use crate::store::Outcome;

/// The first line of format 1. Each further line has an escaped key, a tab and a version vector. If
/// a key has several lines, the last line counts. `tests/recorded/` has a sample.
const HEADER: &str = "1\n";

#[derive(Debug, Clone, Default)]
pub(super) struct RescuedWrites {
    /// For each key, the lost writes that its rescued value includes. The keys are escaped.
    by_key: BTreeMap<String, VersionVector>,
    /// All lost writes. The record can be cleared once they have been sent to the home again.
    awaited: VersionVector,
    /// The lines that are not yet in the store.
    unsaved: Vec<u8>,
    /// The length of the store's record; `None` if the record must be read.
    stored_bytes: Option<u64>,
    /// False until this leader has rewritten the record. A record that was only read may be
    /// corrupt, so nothing is appended to it.
    may_append: bool,
}

impl RescuedWrites {
    /// Returns the command that reads the stored list, or only its length if the content is known.
    /// That read also keeps the store from evicting the list as unused.
    pub(super) fn question(&self) -> Step {
        match self.stored_bytes {
            Some(_) => Step::ReadRecordLength(RESCUED_KEY),
            None => Step::ReadRecord(RESCUED_KEY),
        }
    }

    /// Handles the store's reply to `question`. Returns false if the stored list has changed, for
    /// example by a flush, and must be read again.
    pub(super) fn handle_answer(&mut self, answer: &Outcome) -> bool {
        match answer {
            Outcome::Number(bytes) if self.stored_bytes == Some(*bytes) => {}
            Outcome::Number(_) => *self = Self::default(),
            _ => *self = Self::parse(&answer.bytes()),
        }
        self.stored_bytes.is_some()
    }

    /// Parses the stored list, and skips corrupt lines.
    fn parse(text: &[u8]) -> Self {
        let mut rescued = Self {
            stored_bytes: Some(text.len() as u64),
            ..Self::default()
        };
        let text = String::from_utf8_lossy(text);
        for line in text.strip_prefix(HEADER).unwrap_or_default().lines() {
            if let Some((key, writes)) = line.split_once('\t')
                && let Some(writes) = VersionVector::parse(writes.as_bytes())
            {
                rescued.add_line(key.to_owned(), writes);
            }
        }
        rescued
    }

    fn add_line(&mut self, key: String, writes: VersionVector) {
        self.unsaved
            .extend([key.as_bytes(), b"\t", &writes.text(), b"\n"].concat());
        self.awaited.merge(&writes);
        self.by_key.insert(key, writes);
    }

    pub(super) fn has(&self, key: &[u8], id: WriteId) -> bool {
        self.awaited.has(id)
            && self
                .by_key
                .get(&key.escape_ascii().to_string())
                .is_some_and(|it| it.has(id))
    }

    /// Records that the key was restored from a saved value (a rescue). `includes` says which
    /// writes and log entries that value includes. Those of its writes that are not in `delivered`
    /// must be skipped later.
    pub(super) fn insert(
        &mut self,
        key: &[u8],
        includes: &VersionVector,
        delivered: &VersionVector,
    ) {
        let is_lost = |id: &WriteId| id.author != Author::default() && !delivered.has(*id);
        let lost: VersionVector = includes.ids().filter(is_lost).collect();
        let key = key.escape_ascii().to_string();
        if lost != VersionVector::default() || self.by_key.contains_key(&key) {
            self.add_line(key, lost);
        }
    }

    /// Returns the command that updates the list of lost writes in the store, if needed. The store
    /// has no list unless the home has lost writes.
    pub(super) fn save(&mut self, delivered: &VersionVector) -> Option<Step> {
        let stored = self.stored_bytes?;
        if delivered.has_all(&self.awaited) {
            *self = Self::parse(b"");
            return (stored > 0).then(|| Step::WriteRecord(RESCUED_KEY, "".into()));
        }
        let lines = std::mem::take(&mut self.unsaved);
        if std::mem::replace(&mut self.may_append, true) {
            self.stored_bytes = Some(stored + lines.len() as u64);
            return (!lines.is_empty()).then(|| Step::ExtendRecord(RESCUED_KEY, lines.into()));
        }
        let text = [HEADER.as_bytes(), &lines].concat();
        self.stored_bytes = Some(text.len() as u64);
        Some(Step::WriteRecord(RESCUED_KEY, text.into()))
    }
}

#[cfg(test)]
mod tests {

    use dynomite_protocol::order::LogIndex;

    use super::*;

    const RECORDED: &[u8] = include_bytes!("../tests/recorded/rescued");
    const ODD_KEY: &[u8] = b"a\tb\n\xff";

    fn id(timestamp: u64) -> WriteId {
        WriteId {
            timestamp,
            author: Author {
                number: (1 << 48) + 7,
            },
        }
    }

    /// A mock of the home's leader: its `RescuedWrites`, the copy of that list in its store, and
    /// the number of bytes transferred between the two.
    #[derive(Default)]
    struct Home {
        rescued: RescuedWrites,
        record: Vec<u8>,
        moved: usize,
    }

    impl Home {
        fn execute(&mut self, step: Step) -> Outcome {
            let text = match step {
                Step::ReadRecordLength(_) => return Outcome::Number(self.record.len() as u64),
                Step::ReadRecord(_) => self.record.clone().into(),
                Step::WriteRecord(_, text) => {
                    self.record = text.to_vec();
                    text
                }
                Step::ExtendRecord(_, text) => {
                    self.record.extend(&text);
                    text
                }
                other => panic!("{other:?} is no step for a record"),
            };
            self.moved += text.len();
            Outcome::Answer(text)
        }

        /// Simulates the arrival of a saved key value (a rescue) that includes the writes up to
        /// `timestamp`. The home has the writes up to `delivered`.
        fn rescue(&mut self, key: &[u8], timestamp: u64, delivered: u64) {
            assert!((0..2).any(|_| {
                let answer = self.execute(self.rescued.question());
                self.rescued.handle_answer(&answer)
            }));
            let includes = [id(timestamp), WriteId::of_entry(LogIndex(5))]
                .into_iter()
                .collect();
            let delivered = std::iter::once(id(delivered)).collect();
            self.rescued.insert(key, &includes, &delivered);
            if let Some(step) = self.rescued.save(&delivered) {
                self.execute(step);
            }
        }
    }

    #[test]
    fn the_record_keeps_writes_until_they_are_delivered() {
        let mut home = Home::default();
        for (key, timestamp) in [(ODD_KEY, 900), (b"session", 950), (b"old", 800)] {
            home.rescue(key, timestamp, 800);
        }
        assert_eq!(home.record, RECORDED);

        home.rescue(b"session", 800, 800);
        let next_leader = RescuedWrites::parse(&home.record);
        assert!(next_leader.has(ODD_KEY, id(900)) && !next_leader.has(b"session", id(900)));

        home.rescue(b"old", 950, 950);
        assert_eq!(home.record, b"");
    }

    #[test]
    fn each_line_passes_once_however_many_deliveries_follow() {
        let mut home = Home::default();
        for key in 0..10_000 {
            home.rescue(key.to_string().as_bytes(), 900, 800);
        }
        assert_eq!(home.moved, home.record.len());
        assert_eq!(RescuedWrites::parse(&home.record).by_key.len(), 10_000);
    }

    #[test]
    fn a_record_that_is_flushed_or_damaged_under_its_leader_takes_further_lines() {
        for left in [&b""[..], b"\xff", b"1\ntorn\t1 5"] {
            let mut home = Home::default();
            home.rescue(b"gone", 900, 800);
            home.record = left.to_vec();
            home.rescue(ODD_KEY, 900, 800);
            home.rescue(b"session", 950, 800);
            assert_eq!(home.record, RECORDED);
            assert!(!home.rescued.has(b"gone", id(900)));
        }
    }

    #[test]
    fn the_recorded_sample_opens_even_beside_damaged_lines() {
        for damage in [&b""[..], b"old\t1 5\n\xff\n"] {
            let rescued = RescuedWrites::parse(&[RECORDED, damage].concat());
            assert!(rescued.has(ODD_KEY, id(900)) && rescued.has(b"session", id(901)));
            assert!(!rescued.has(ODD_KEY, id(901)) && !rescued.has(b"old", id(1)));
        }
    }
}
