//! Builds and parses the object keys of the log archive. A *segment* holds log entries of one
//! replica group. A *chain* is an unbroken series of segments, and its *head* records how far it
//! reaches.
//!
//! ```text
//! PREFIX/NAMESPACE/CLUSTER_log/UID/heads/GROUP/CHAIN.json
//! PREFIX/NAMESPACE/CLUSTER_log/UID/segments/GROUP/CHAIN/LAST-AFTER-UNTIL-SUFFIX.log.zst.enc
//! ```
//!
//! A cluster's name cannot contain `_`, so listings of a cluster's backups never include these
//! objects.

use std::fmt;

use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::token::Token;
use jiff::Timestamp;

use super::head::lies_between;
use crate::layout::{Place, strip};

/// A marker in the first 20 bits of the suffix of a chain's name. It shows that the next 28 bits
/// identify the data that the log started from (see [`ChainName::on_base`]).
const BASE_TAG: u64 = 0xba5e0;

/// The name of one chain of archive segments, unique within its replica group. A later chain has a
/// greater name, also when compared as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChainName {
    serial: u32,
    suffix: u64,
}

/// Identifies a chain: the archive segments that hold an unbroken part of one replica group's log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Chain {
    pub place: Place,
    pub group: Token,
    pub name: ChainName,
}

/// The file name of an archive segment, which says which log entries the segment holds. These names
/// sort by the number of the entry `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentName {
    /// The log entry just before the segment's first entry.
    pub after: Cursor,
    pub last: Cursor,
    /// This segment and the earlier segments of its chain have all writes up to and including this
    /// time.
    pub until: Timestamp,
    /// A random number, so that two uploading nodes never write the same object.
    pub suffix: u64,
    pub compressed: bool,
    pub encrypted: bool,
}

impl ChainName {
    pub fn after(previous: Option<Self>, random: u64) -> Self {
        Self {
            serial: previous.map_or(0, |it| it.serial).saturating_add(1),
            suffix: random,
        }
    }

    /// Names a new chain of archive segments, like [`after`](Self::after). The name's suffix also
    /// encodes [`base`](dynomite_protocol::order::OrderPosition::base), the id of the data that the
    /// log started from. The id is not in the chain's head object, because older releases would
    /// reject an additional field there.
    pub fn on_base(previous: Option<Self>, base: u64, random: u16) -> Self {
        Self::after(previous, Self::base_mark(base) | u64::from(random))
    }

    /// Whether this chain's log may have started from the data with the id `base`. Names from older
    /// releases encode no such id, and match any data.
    pub fn fits(self, base: u64) -> bool {
        self.suffix >> 44 != BASE_TAG || (self.suffix ^ Self::base_mark(base)) >> 16 == 0
    }

    fn base_mark(base: u64) -> u64 {
        BASE_TAG << 44 | (base ^ base >> 32) << 36 >> 20
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (serial, suffix) = text.split_once('-')?;
        let name = Self {
            serial: u32::from_str_radix(serial, 16).ok()?,
            suffix: u64::from_str_radix(suffix, 16).ok()?,
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for ChainName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}-{:016x}", self.serial, self.suffix)
    }
}

impl Chain {
    /// The prefix of the object keys of a replica group's chain heads. Each head records how far
    /// one chain of archive segments reaches.
    pub fn heads_of(place: &Place, group: Token) -> String {
        format!("{}heads/{group}/", place.log())
    }

    /// Parses the object key of a chain's head, in a backup store with this `prefix`.
    pub fn of_head(prefix: &str, key: &str) -> Option<Self> {
        Self::parse(prefix, key.strip_suffix(".json")?).filter(|it| it.head_key() == key)
    }

    /// Like [`of_head`](Self::of_head), but accepts any prefix.
    pub fn of_any_head(key: &str) -> Option<Self> {
        const PARTS_AFTER_PREFIX: usize = 6;
        let prefix = key
            .rsplitn(PARTS_AFTER_PREFIX + 1, '/')
            .nth(PARTS_AFTER_PREFIX);
        Self::of_head(prefix.unwrap_or_default(), key)
    }

    pub(super) fn of_segment(prefix: &str, key: &str) -> Option<(Self, SegmentName)> {
        let (path, name) = key.rsplit_once('/')?;
        let (chain, name) = (Self::parse(prefix, path)?, SegmentName::parse(name)?);
        (chain.segment_key(&name) == key).then_some((chain, name))
    }

    fn parse(prefix: &str, path: &str) -> Option<Self> {
        let parts: Vec<&str> = path.rsplit('/').collect();
        let [name, group, _, uid, cluster, namespace, ..] = parts[..] else {
            return None;
        };
        Some(Self {
            place: Place::new(prefix, namespace, cluster.strip_suffix("_log")?, uid).ok()?,
            group: group.parse().ok()?,
            name: ChainName::parse(name)?,
        })
    }

    pub fn head_key(&self) -> String {
        format!(
            "{}{}.json",
            Self::heads_of(&self.place, self.group),
            self.name
        )
    }

    /// The prefix of the object keys of this chain's archive segments.
    pub fn segments(&self) -> String {
        format!("{}segments/{}/{}/", self.place.log(), self.group, self.name)
    }

    pub fn segment_key(&self, name: &SegmentName) -> String {
        format!("{}{name}", self.segments())
    }

    /// The text that goes into an object's checksums and encryption, so that a renamed object is
    /// detected. It is the object's key without the user's prefix, so that a whole archive can
    /// still be moved.
    pub(super) fn binding(&self, key: &str) -> String {
        key[self.place.prefix().len()..]
            .trim_start_matches('/')
            .to_owned()
    }
}

impl SegmentName {
    pub fn parse(text: &str) -> Option<Self> {
        let (rest, encrypted) = strip(text, ".enc");
        let (rest, compressed) = strip(rest, ".zst");
        let mut parts = rest.strip_suffix(".log")?.split('-');
        let name = Self {
            last: parts.next()?.parse().ok()?,
            after: parts.next()?.parse().ok()?,
            until: Timestamp::from_millisecond(parts.next()?.parse().ok()?).ok()?,
            suffix: u64::from_str_radix(parts.next()?, 16).ok()?,
            compressed,
            encrypted,
        };
        (name.to_string() == text).then_some(name)
    }

    /// Whether this archive segment has the log entry after `cursor`, judging only by the segment's
    /// name.
    pub(super) fn continues(&self, cursor: Cursor) -> bool {
        cursor != self.last && lies_between(self.after, cursor, self.last)
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            last,
            after,
            suffix,
            ..
        } = self;
        let until = self.until.as_millisecond().max(0);
        let compressed = if self.compressed { ".zst" } else { "" };
        let encrypted = if self.encrypted { ".enc" } else { "" };
        write!(
            f,
            "{last}-{after}-{until}-{suffix:016x}.log{compressed}{encrypted}"
        )
    }
}
