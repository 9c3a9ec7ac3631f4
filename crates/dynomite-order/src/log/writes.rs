//! Defines the metadata that an entry has about its `DC_ONE` writes. A leader needs it to
//! [merge](crate::merge) the writes of both sides after a partition.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf as _, BufMut as _, Bytes};
use dynomite_protocol::order::EntryId;

use crate::interface::identify_bytes;
use crate::wire::fields;

/// Identifies a request by the id of the engine that has sent it, and that engine's request number.
pub(crate) type RequestId = (u64, u64);

/// A short hash of a key. It only has to distinguish the few keys of one entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyHash(u32);

impl KeyHash {
    /// The value for a request that has no key.
    pub(crate) const NONE: Self = Self(0);

    pub(crate) fn of(key: &[u8]) -> Self {
        Self(low_half(identify_bytes(key)).max(1))
    }
}

fn low_half(number: u64) -> u32 {
    u32::try_from(number & u64::from(u32::MAX)).unwrap_or_default()
}

/// A short hash of a request id. It only has to distinguish the requests of one entry.
fn tag((origin, id): RequestId) -> u32 {
    low_half((origin.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) ^ id)
}

/// Lists the keys of each `DC_ONE` write in an entry. Merging two logs after a partition needs
/// them, because the entry's commands do not say which request has caused them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Writes {
    /// For each key of each write, the hash of the request's id (its `tag`) and the hash of the
    /// key.
    keys: Bytes,
    /// The [retries](crate::Operation::retries) of the requests that have any.
    retries: Vec<(RequestId, u64)>,
}

/// The keys and the retry count of one write in an entry.
#[derive(Debug, Clone, Default)]
pub(crate) struct NamedKeys {
    pub keys: BTreeSet<KeyHash>,
    pub retries: u64,
}

impl Writes {
    /// Returns `None` if there is no write.
    pub(crate) fn new(
        keys: impl Iterator<Item = (RequestId, KeyHash)>,
        retries: Vec<(RequestId, u64)>,
    ) -> Option<Self> {
        let mut encoded = Vec::with_capacity(8 * keys.size_hint().0);
        for (request, key) in keys {
            encoded.put_u32_le(tag(request));
            encoded.put_u32_le(key.0);
        }
        let keys = Bytes::from(encoded);
        (!keys.is_empty()).then_some(Self { keys, retries })
    }

    /// Decodes the list into a function that looks up a request of the entry. That function returns
    /// `None` for a read.
    pub(crate) fn index(&self) -> impl Fn(RequestId) -> Option<NamedKeys> + use<> {
        let (mut by_tag, mut rest) = (BTreeMap::<_, BTreeSet<_>>::new(), &self.keys[..]);
        while let (Ok(tag), Ok(key)) = (rest.try_get_u32_le(), rest.try_get_u32_le()) {
            by_tag.entry(tag).or_default().insert(KeyHash(key));
        }
        let retries: BTreeMap<_, _> = self.retries.iter().copied().collect();
        move |request| {
            Some(NamedKeys {
                keys: by_tag.get(&tag(request))?.clone(),
                retries: retries.get(&request).copied().unwrap_or(0),
            })
        }
    }
}

/// Identifies where an entry came from, if a leader has replayed it from another replica's log
/// after a partition (a *merge*).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Source {
    /// The original entry with these writes, however many merges have replayed them since.
    pub entry: EntryId,
    /// The keys whose changes were left out, because they conflict with the leader's writes. A key
    /// is listed once for each change.
    pub lost: Vec<Bytes>,
    /// The keys whose changes were left out, because this entry or a later entry sets their
    /// complete values.
    pub replaced: Vec<Bytes>,
    /// The keys whose complete values this entry restores.
    pub restored: Vec<Bytes>,
}

fields! {
    Writes { keys retries }
    Source { entry lost replaced restored }
}
