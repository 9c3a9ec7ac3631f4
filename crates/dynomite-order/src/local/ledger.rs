//! The last stamp of each author. It stands for all earlier writes of that author too.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::write::{Author, WriteId};

/// `tests/recorded/` has a sample.
const FORMAT: u64 = 1;
/// Authors that are named for each datacenter. A datacenter delivers by stamp, so one stamp stands for its older authors.
const AUTHORS: usize = 24;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Ledger(BTreeMap<Author, u64>);

impl Ledger {
    pub(super) fn last_of(&self, author: Author) -> u64 {
        self.0
            .get(&author)
            .max(self.0.get(&author.datacenter()))
            .copied()
            .unwrap_or(0)
    }

    pub(super) fn has(&self, id: WriteId) -> bool {
        id.stamp <= self.last_of(id.author)
    }

    pub(super) fn has_all(&self, other: &Self) -> bool {
        other.ids().all(|id| self.has(id))
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = WriteId> {
        self.0
            .iter()
            .map(|(&author, &stamp)| WriteId { stamp, author })
    }

    pub(super) fn add(&mut self, id: WriteId) {
        if !self.has(id) {
            self.0.insert(id.author, id.stamp);
        }
        if id.author == id.author.datacenter() {
            self.0.retain(|it, stamp| {
                *it == id.author || it.datacenter() != id.author || *stamp > id.stamp
            });
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        other.ids().for_each(|id| self.add(id));
    }

    /// Keeps the ledger small, although each restart of a replica makes a new author.
    pub(super) fn fold_old_authors(&mut self, datacenter: Author) {
        let named = self
            .ids()
            .filter(|it| it.author.datacenter() == datacenter && it.author != datacenter);
        let mut stamps: Vec<u64> = named.map(|it| it.stamp).collect();
        stamps.sort_unstable();
        if let Some(stamp) = stamps.into_iter().nth_back(AUTHORS) {
            self.add(WriteId {
                stamp,
                author: datacenter,
            });
        }
    }

    /// Decimal numbers, so that a person can read them in the store.
    pub(super) fn text(&self) -> Bytes {
        let pairs = self
            .ids()
            .map(|it| format!(" {}:{}", it.author.number, it.stamp));
        std::iter::once(FORMAT.to_string())
            .chain(pairs)
            .collect::<String>()
            .into()
    }

    /// `None` for a missing or damaged ledger.
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(text).ok()?.split(' ');
        words.next().filter(|it| it.parse() == Ok(FORMAT))?;
        words
            .map(|pair| {
                let (author, stamp) = pair.split_once(':')?;
                Some(WriteId {
                    stamp: stamp.parse().ok()?,
                    author: Author {
                        number: author.parse().ok()?,
                    },
                })
            })
            .collect()
    }
}

impl FromIterator<WriteId> for Ledger {
    fn from_iter<I: IntoIterator<Item = WriteId>>(ids: I) -> Self {
        let mut ledger = Self::default();
        for id in ids {
            ledger.add(id);
        }
        ledger
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::home::DatacenterId;

    use super::*;

    fn id(datacenter: &str, start: u64, stamp: u64) -> WriteId {
        WriteId {
            stamp,
            author: Author::new(DatacenterId::of(datacenter), start),
        }
    }

    #[test]
    fn a_thousand_restarts_neither_grow_the_ledger_nor_pass_another_datacenter() {
        let (mut home, mut reader) = (Ledger::default(), Ledger::default());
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
        let ledger = Ledger::parse(recorded).unwrap();
        assert_eq!(ledger.text(), recorded);
        assert_eq!(
            ledger.last_of(Author {
                number: (1 << 48) + 7
            }),
            900
        );
        for damaged in ["", "2 5:5", "1 5", "1 5:x"] {
            assert_eq!(Ledger::parse(damaged.as_bytes()), None);
        }
    }
}
