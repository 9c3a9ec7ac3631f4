//! Hides from clients the keys that a store holds outside its own hash range. Such keys exist
//! during a rescale. They are either still being copied in, or have migrated away and are not yet
//! deleted.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{reply, write};

use super::Merge;
use crate::interface::Range;

/// A store's answer to `KEYS`, `RANDOMKEY` or `SCAN`, with only the keys in `range`.
pub(super) fn filtered(merge: &Merge, answer: &Bytes, range: &Range) -> Option<Bytes> {
    let is_owned = |key: &Bytes| reply::string(key).is_some_and(|it| range.contains(&it));
    let list = |all: &Bytes| {
        let mut keys = reply::elements(all)?;
        keys.retain(is_owned);
        Some(array(&keys))
    };
    match merge {
        Merge::Lists => list(answer),
        Merge::Any(_) if !is_owned(answer) => Some(Bytes::from_static(b"$-1\r\n")),
        Merge::Page(_) if answer.starts_with(b"*") => {
            let [cursor, page] = reply::elements(answer)?.try_into().ok()?;
            Some(array(&[cursor, list(&page)?]))
        }
        _ => Some(answer.clone()),
    }
}

fn array(elements: &[Bytes]) -> Bytes {
    let mut out = BytesMut::new();
    write::array(&mut out, elements.len());
    for element in elements {
        out.extend_from_slice(element);
    }
    out.freeze()
}
