//! Combines the replies of several stores to a retrieval command, such as `get`, into one answer.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::memcached::reply::{END, Item, is_error, items};
use dynomite_protocol::memcached::words;
use smallvec::SmallVec;

/// The original order of the keys in a request that was split among nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum HitOrder {
    /// The request's line, and for each key the index of the partial request that contains it.
    OfLine(Bytes, Vec<usize>),
    /// Each key was sent in a request of its own.
    OfParts,
}

impl HitOrder {
    pub(crate) fn merge(&self, replies: &[Bytes]) -> Bytes {
        if let Some(error) = replies.iter().find(|reply| is_error(reply)) {
            return error.clone();
        }
        let bytes = replies.iter().map(Bytes::len).sum();
        let Self::OfLine(line, parts) = self else {
            return answer(bytes, replies.iter().flat_map(|reply| items(reply)));
        };
        let mut hits: Vec<_> = replies
            .iter()
            .map(|reply| items(reply).peekable())
            .collect();
        let keys = words(line).skip(1).zip(parts);
        answer(
            bytes,
            keys.filter_map(|(key, part)| hits[*part].next_if(|item| item.key == key)),
        )
    }
}

/// The hits on which `needed` replicas agree. Any other key is a miss. A replica that is alone in
/// having a value may have missed its deletion, and that cannot be told apart from an eviction on
/// the other replicas.
pub(crate) fn agreed_hits(line: &[u8], replies: &[&Bytes], needed: usize) -> Bytes {
    let is_agreed =
        |reply: &&&Bytes| replies.iter().filter(|other| other == reply).count() >= needed;
    if let Some(reply) = replies.iter().find(is_agreed) {
        return (*reply).clone();
    }
    let mut hits: Vec<_> = replies
        .iter()
        .map(|reply| items(reply).peekable())
        .collect();
    let agreed = words(line).skip(1).filter_map(|key| {
        let found: SmallVec<Item<'_>, 3> = hits
            .iter_mut()
            .filter_map(|it| it.next_if(|item| item.key == key))
            .collect();
        found
            .iter()
            .copied()
            .find(|item| found.iter().filter(|other| *other == item).count() >= needed)
    });
    answer(0, agreed)
}

fn answer<'a>(capacity: usize, hits: impl Iterator<Item = Item<'a>>) -> Bytes {
    let mut out = BytesMut::with_capacity(capacity);
    for item in hits {
        out.extend_from_slice(item.line);
        out.extend_from_slice(item.data);
    }
    out.extend_from_slice(END);
    out.freeze()
}
