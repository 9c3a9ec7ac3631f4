//! Builds synthetic log archives, for the tests of all crates that read an archive.

use dynomite_protocol::archive::ArchivedEntry;
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::order::{EntryId, LogIndex, Term};
use dynomite_protocol::token::Token;
use jiff::Timestamp;

use super::{Chain, Head, SegmentEncoder, SegmentError};

use crate::manifest::LogPosition;

/// The position of log entry `number`, in Raft term 1 of a log whose id (`history`) is 1.
pub fn position(group: Token, number: u64, time: Timestamp) -> LogPosition {
    let (counter, leader) = (1, 1);
    let entry = EntryId {
        term: Term { counter, leader },
        number: LogIndex(number),
    };
    LogPosition {
        group,
        cursor: Cursor { history: 1, entry },
        time,
    }
}

/// Appends `entries` to a chain of archive segments as one new segment, and updates the chain's
/// `head`. Returns the segment's object key and bytes.
pub fn segment(
    chain: &Chain,
    head: &mut Head,
    entries: &[ArchivedEntry],
    store: &str,
) -> Result<(String, Vec<u8>), SegmentError> {
    for entry in entries {
        head.extend(entry)
            .map_err(|_| SegmentError::Misuse("an entry breaks the chain"))?;
    }
    let (name, mut bytes) = (head.seal(0, false, false), Vec::new());
    let mut encoder = SegmentEncoder::new(chain, &name, store, None)?;
    for entry in entries {
        encoder.push(entry, false, &mut bytes)?;
    }
    encoder.finish(&mut bytes)?;
    Ok((chain.segment_key(&name), bytes))
}
