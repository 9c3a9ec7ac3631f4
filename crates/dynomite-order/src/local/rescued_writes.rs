//! The writes that the home has lost, and that the rescue of a key has brought back before their own datacenter does.
//!
//! The store keeps them beside the ledger, because another leader may get their second delivery.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::ledger::Ledger;
use super::write::WriteId;

/// The first line of format 1. Each further line has an escaped key, a tab and a ledger. `tests/recorded/` has a sample.
const HEADER: &str = "1\n";

/// By the escaped key.
#[derive(Debug, Default)]
pub(super) struct RescuedWrites(BTreeMap<String, Ledger>);

impl RescuedWrites {
    /// A damaged line counts as missing.
    pub(super) fn parse(text: &[u8]) -> Self {
        let text = String::from_utf8_lossy(text);
        let lines = text.strip_prefix(HEADER).unwrap_or_default().lines();
        let rows = lines.filter_map(|line| {
            let (key, writes) = line.split_once('\t')?;
            Some((key.to_owned(), Ledger::parse(writes.as_bytes())?))
        });
        Self(rows.collect())
    }

    pub(super) fn has(&self, key: &[u8], id: WriteId) -> bool {
        !self.0.is_empty()
            && self
                .0
                .get(&key.escape_ascii().to_string())
                .is_some_and(|it| it.has(id))
    }

    /// The key now has the value of a rescue that `includes` these writes and entries.
    pub(super) fn insert(&mut self, key: &[u8], includes: &Ledger) {
        let writes = includes
            .ids()
            .filter(|it| *it != WriteId::of_entry(it.stamp));
        self.0
            .insert(key.escape_ascii().to_string(), writes.collect());
    }

    /// The record of the writes that are not `delivered`. It is empty unless the home has lost writes.
    pub(super) fn text_beyond(&self, delivered: &Ledger) -> Bytes {
        let mut text = Vec::new();
        for (key, writes) in self.0.iter().filter(|(_, it)| !delivered.has_all(it)) {
            if text.is_empty() {
                text.extend(HEADER.as_bytes());
            }
            let missing: Ledger = writes.ids().filter(|it| !delivered.has(*it)).collect();
            text.extend([key.as_bytes(), b"\t", &missing.text(), b"\n"].concat());
        }
        text.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::Author;

    const RECORDED: &[u8] = include_bytes!("../tests/recorded/rescued");
    const ODD_KEY: &[u8] = b"a\tb\n\xff";

    fn id(stamp: u64) -> WriteId {
        WriteId {
            stamp,
            author: Author {
                number: (1 << 48) + 7,
            },
        }
    }

    #[test]
    fn the_record_keeps_writes_until_they_are_delivered() {
        let mut rescued = RescuedWrites::default();
        for (key, stamp) in [(ODD_KEY, 900), (b"session", 950), (b"old", 800)] {
            rescued.insert(
                key,
                &[id(stamp), WriteId::of_entry(5)].into_iter().collect(),
            );
        }
        let beyond = |stamp| rescued.text_beyond(&std::iter::once(id(stamp)).collect());
        assert_eq!(beyond(800), RECORDED);
        assert_eq!(beyond(950), "");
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
