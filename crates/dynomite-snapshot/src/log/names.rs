//! The keys of heads and segments.
//!
//! ```text
//! PREFIX/NAMESPACE/CLUSTER_log/UID/heads/GROUP/CHAIN.json
//! PREFIX/NAMESPACE/CLUSTER_log/UID/segments/GROUP/CHAIN/LAST-AFTER-UNTIL-SUFFIX.log.zst.enc
//! ```
//!
//! No cluster has `_` in its name, so listings of a cluster's backups never include these objects.

use std::fmt;

use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::token::Token;
use jiff::Timestamp;

use super::head::lies_between;
use crate::layout::{Place, strip};

/// The first 20 bits of a chain's suffix, if the next 28 bits identify the data that the chain
/// continues (see [`ChainName::on_base`]).
const BASE_TAG: u64 = 0xba5e0;

/// Distinguishes the chains of a group. A later chain has a greater name, also when compared as
/// text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChainName {
    serial: u32,
    suffix: u64,
}

/// The location of an unbroken part of one group's log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Chain {
    pub place: Place,
    pub group: Token,
    pub name: ChainName,
}

/// The last part of a segment's key. These names sort by the number of `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentName {
    /// The entry before the segment's first entry.
    pub after: Cursor,
    pub last: Cursor,
    /// With this segment, the chain has all writes up to and including this time.
    pub until: Timestamp,
    /// Random, so that two uploaders never write the same object.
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

    /// Like [`after`](Self::after), for a log that continues the data with this
    /// [base](dynomite_protocol::order::OrderPosition::base). The base is encoded in the suffix,
    /// because older releases would reject an additional field in the head.
    pub fn on_base(previous: Option<Self>, base: u64, random: u16) -> Self {
        Self::after(previous, Self::base_mark(base) | u64::from(random))
    }

    /// Whether the chain may continue the data with this base. Names from older releases encode no
    /// base, and fit any data.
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
    /// The prefix of the keys of a group's heads.
    pub fn heads_of(place: &Place, group: Token) -> String {
        format!("{}heads/{group}/", place.log())
    }

    /// The chain whose head has this key, in a store with this prefix.
    pub fn of_head(prefix: &str, key: &str) -> Option<Self> {
        Self::parse(prefix, key.strip_suffix(".json")?).filter(|it| it.head_key() == key)
    }

    /// Like [`of_head`](Self::of_head), for a store with any prefix.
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

    /// The prefix of the keys of its segments.
    pub fn segments(&self) -> String {
        format!("{}segments/{}/{}/", self.place.log(), self.group, self.name)
    }

    pub fn segment_key(&self, name: &SegmentName) -> String {
        format!("{}{name}", self.segments())
    }

    /// The text that ties an object's checksums and encryption to its location. It is the object's
    /// key without the prefix, so that an archive can be moved.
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

    /// Whether the segment has the entry after `cursor`, as far as its name shows.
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
