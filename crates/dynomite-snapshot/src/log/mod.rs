//! Stores a ring's log in a bucket (the *archive*), so that the data of any moment can be rebuilt
//! (point-in-time recovery).
//!
//! A *group* is the replicas of one token. Its log entries are stored in objects called *segments*.
//! A *chain* is an unbroken series of segments, and its *head* is a small object that records how
//! far the chain reaches. A *base* is a backup onto which the chains of all groups can be replayed.
//! A *window* is a period in which every moment can be restored, and a *survey* is a scan of the
//! archive.
//!
//! ```text
//!  first                                 sealed         last
//!    │ segment │ segment │    segment    │ empty entries │     one chain of one group
//!                   ▲ a snapshot's position
//!                   └────────────── window ──────────────┘
//! ```
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `names` | the object keys of heads and segments |
//! | `head` | how far a chain reaches, and what breaks it |
//! | `segment` | encodes log entries as an object, and decodes them |
//! | `effort` | how hard segments are compressed |
//! | `walk` | picks the segments and entries to replay onto a snapshot |
//! | `segment_index` | caches the listings of earlier surveys |
//! | `survey` | finds the chains in a bucket, and their base backups |
//! | `windows` | the tasks that list the restorable times, and find a time |
//! | `retention` | the base backups that the retention period needs |
//! | `sample` | synthetic chains for tests |

mod effort;
mod head;
mod names;
pub(crate) mod retention;
pub mod sample;
mod segment;
mod segment_index;
pub(crate) mod survey;
mod walk;
mod windows;

use jiff::{SignedDuration, Timestamp};

pub use effort::Effort;
pub use head::{ChainBreak, Head, HeadError};
pub use names::{Chain, ChainName, SegmentName};
pub use retention::LogRetention;
pub use segment::{Piece, SegmentDecoder, SegmentEncoder, SegmentError, SegmentHeader};
pub use segment_index::SegmentIndexes;
pub use survey::Base;
pub use walk::{Step, Walk, WalkError};
pub use windows::{Moment, TimeRefusal, TimeSearch, Window, WindowsOrder};

/// The resolution of the log's timestamps.
const TICK: SignedDuration = SignedDuration::from_millis(1);

fn time_of(unix_millis: u64) -> Timestamp {
    let millis = i64::try_from(unix_millis).unwrap_or(i64::MAX);
    Timestamp::from_millisecond(millis).unwrap_or(Timestamp::MAX)
}

pub(crate) fn earlier(time: Timestamp, by: SignedDuration) -> Timestamp {
    time.checked_sub(by).unwrap_or(Timestamp::MIN)
}

#[cfg(test)]
mod tests;
