//! Implements the version vector of local writes. For each *author* (a replica process that
//! acknowledges writes), it holds one timestamp. That timestamp also covers all earlier writes of
//! the author.
//!
//! For example, `{A: 12, B: 7}` includes A's write 9, but not B's write 9. The home's store keeps
//! the vector of the local writes that it has executed at `LEDGER_KEY`.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::write::{Author, WriteId};

/// The version of the text format. `tests/recorded/` has a sample.
const FORMAT: u64 = 1;
/// How many authors of each datacenter are listed individually. A datacenter sends its writes to
/// the home in timestamp order, so one timestamp can cover all its older authors.
const AUTHORS: usize = 24;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct VersionVector(BTreeMap<Author, u64>);

impl VersionVector {
    pub(super) fn last_of(&self, author: Author) -> u64 {
        self.0
            .get(&author)
            .max(self.0.get(&author.datacenter()))
            .copied()
            .unwrap_or(0)
    }

    pub(super) fn has(&self, id: WriteId) -> bool {
        id.timestamp <= self.last_of(id.author)
    }

    pub(super) fn has_all(&self, other: &Self) -> bool {
        other.ids().all(|id| self.has(id))
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = WriteId> {
        self.0
            .iter()
            .map(|(&author, &timestamp)| WriteId { timestamp, author })
    }

    pub(super) fn add(&mut self, id: WriteId) {
        if !self.has(id) {
            self.0.insert(id.author, id.timestamp);
        }
        if id.author == id.author.datacenter() {
            self.0.retain(|it, timestamp| {
                *it == id.author || it.datacenter() != id.author || *timestamp > id.timestamp
            });
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        other.ids().for_each(|id| self.add(id));
    }

    /// Replaces a datacenter's oldest authors (replica processes) with one shared timestamp. Each
    /// restart of a replica creates a new author, so the vector would otherwise keep growing.
    pub(super) fn fold_old_authors(&mut self, datacenter: Author) {
        let named = self
            .ids()
            .filter(|it| it.author.datacenter() == datacenter && it.author != datacenter);
        let mut stamps: Vec<u64> = named.map(|it| it.timestamp).collect();
        stamps.sort_unstable();
        if let Some(timestamp) = stamps.into_iter().nth_back(AUTHORS) {
            self.add(WriteId {
                timestamp,
                author: datacenter,
            });
        }
    }

    /// The vector as text, with decimal numbers so that an administrator can read it in the store.
    pub(super) fn text(&self) -> Bytes {
        let pairs = self
            .ids()
            .map(|it| format!(" {}:{}", it.author.number, it.timestamp));
        std::iter::once(FORMAT.to_string())
            .chain(pairs)
            .collect::<String>()
            .into()
    }

    /// Parses the output of `text`. Returns `None` for a missing or damaged version vector.
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(text).ok()?.split(' ');
        words.next().filter(|it| it.parse() == Ok(FORMAT))?;
        words
            .map(|pair| {
                let (author, timestamp) = pair.split_once(':')?;
                Some(WriteId {
                    timestamp: timestamp.parse().ok()?,
                    author: Author {
                        number: author.parse().ok()?,
                    },
                })
            })
            .collect()
    }
}

impl FromIterator<WriteId> for VersionVector {
    fn from_iter<I: IntoIterator<Item = WriteId>>(ids: I) -> Self {
        let mut versions = Self::default();
        for id in ids {
            versions.add(id);
        }
        versions
    }
}

#[cfg(test)]
mod tests {

    use dynomite_protocol::home::DatacenterId;

    use super::*;
    use crate::interface::NodeId;

    fn id(datacenter: &str, start: u64, timestamp: u64) -> WriteId {
        WriteId {
            timestamp,
            author: Author::new(DatacenterId::of(datacenter), NodeId(start)),
        }
    }

    #[test]
    fn a_thousand_restarts_neither_grow_the_ledger_nor_pass_another_datacenter() {
        let (mut home, mut reader) = (VersionVector::default(), VersionVector::default());
        for start in 1..=1000 {
            let write = id("west", start, 10 * start);
            assert!(!home.has(write));
            home.add(write);
            home.fold_old_authors(write.author.datacenter());
            reader.merge(&home);
        }
        assert_eq!((home.ids().count(), &reader), (AUTHORS + 1, &home));
        assert!((1..=1000).all(|start| home.has(id("west", start, 10 * start))));
        assert!(!home.has(id("west", 1, 10_001)) && !home.has(id("south", 1, 5)));
    }

    #[test]
    fn the_recorded_ledger_opens_and_a_damaged_one_counts_as_missing() {
        let recorded = include_bytes!("../tests/recorded/ledger").trim_ascii();
        let versions = VersionVector::parse(recorded).unwrap();
        assert_eq!(versions.text(), recorded);
        assert_eq!(
            versions.last_of(Author {
                number: (1 << 48) + 7
            }),
            900
        );
        for damaged in ["", "2 5:5", "1 5", "1 5:x"] {
            assert_eq!(VersionVector::parse(damaged.as_bytes()), None);
        }
    }
}
