//! Defines a reader's position in the replicated log of one token.

use std::fmt;
use std::str::FromStr;

use crate::order::{EntryId, LogIndex, OrderPosition, Term};

/// A position in a replicated log: the last entry that a reader has received.
///
/// It is serialised as text, because Kubernetes rounds 64-bit numbers. The texts of one log's
/// cursors sort in log order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(into = "String", try_from = "String"))]
pub struct Cursor {
    /// Identifies the log to which the entry belongs. See [`OrderPosition::history`].
    pub history: u64,
    pub entry: EntryId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this is no position in a log")]
pub struct InvalidCursor;

/// The cursor of a reader that starts from a snapshot of a store. The snapshot may contain
/// uncommitted entries. So it is known to be valid only once the reader has received committed
/// entries that continue from this cursor.
impl From<OrderPosition> for Cursor {
    fn from(position: OrderPosition) -> Self {
        Self {
            history: position.history,
            entry: position.entry(),
        }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Term { counter, leader }, LogIndex(number)) = (self.entry.term, self.entry.number);
        write!(f, "{number:016x}.{counter:x}.{leader:x}.{:x}", self.history)
    }
}

impl FromStr for Cursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        let mut numbers = text.split('.').map(|it| u64::from_str_radix(it, 16).ok());
        let mut next = || numbers.next().flatten().ok_or(InvalidCursor);
        let (number, counter, leader, history) = (LogIndex(next()?), next()?, next()?, next()?);
        let term = Term { counter, leader };
        let entry = EntryId { term, number };
        Some(Self { history, entry })
            .filter(|it| it.to_string() == text)
            .ok_or(InvalidCursor)
    }
}

impl From<Cursor> for String {
    fn from(cursor: Cursor) -> Self {
        cursor.to_string()
    }
}

impl TryFrom<String> for Cursor {
    type Error = InvalidCursor;

    fn try_from(text: String) -> Result<Self, InvalidCursor> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_has_one_text_which_sorts_like_its_log() {
        let text = "000000000000000f.2.ab.ffffffffffffffff";
        let mut cursor: Cursor = text.parse().unwrap();
        let EntryId { term, number } = cursor.entry;
        assert_eq!(
            (number.0, term.counter, term.leader, cursor.history),
            (15, 2, 0xab, u64::MAX)
        );
        cursor.entry.number = number + 1;
        assert!(cursor.to_string().as_str() > text);
        for other in ["", "f.2.ab.1", &text.to_uppercase(), &format!("{text}.0")] {
            assert_eq!(other.parse::<Cursor>(), Err(InvalidCursor));
        }
    }
}
