//! Encodes `SCAN` cursors so that a client can continue its scan at any node of the ring.
//!
//! A store's cursor is invalid in any other store, and in the same store after a restart, because
//! each process orders its keys differently. A client may request the next page through another
//! node. So the client's cursor also encodes the node that is being scanned, and the `run_id` of
//! that node's store:
//!
//! ```text
//!   bits 52..32   1 + node's index in its datacenter + node count × digest of ring and run_id
//!   bits 31..0    cursor of the node's store
//! ```
//!
//! The cursor has only 53 bits, because some clients keep a cursor as a floating-point number.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{reply, write};
use dynomite_protocol::store::Info;

use crate::error_text;

pub(crate) const PREFIX_SHIFT: u32 = 32;

pub(crate) const PREFIXES: u64 = (1 << 21) - 1;

/// The largest number of nodes in a datacenter that a cursor can encode. It leaves eight of the
/// cursor's upper bits for the digest.
pub(crate) const MAX_PLACES: u64 = PREFIXES >> 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ScannedNode {
    pub place: u32,
    pub places: u32,
    pub ring_digest: u32,
}

impl ScannedNode {
    /// Returns the upper bits of a client's cursor, which identify this node and its store process.
    /// `run` is the store's `run_id`, or empty before the store's first page.
    pub(crate) fn prefix(self, run: &str) -> u64 {
        let places = u64::from(self.places);
        let digest = u64::from(digest(self.ring_digest, run.bytes())) % (PREFIXES / places);
        (1 + u64::from(self.place) + places * digest) << PREFIX_SHIFT
    }
}

/// Hashes `bytes` with FNV-1a. Engines of all releases must get the same result, because the hash
/// is part of clients' cursors.
pub(crate) fn digest(start: u32, bytes: impl IntoIterator<Item = u8>) -> u32 {
    let add = |digest: u32, byte| (digest ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    bytes.into_iter().fold(start, add)
}

/// The data needed to turn the cursor in a store's answer into the cursor that the client gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Continuation {
    pub node: ScannedNode,
    /// The upper bits of the cursor that the client sent, or 0 for the store's first page.
    pub given: u32,
    /// Whether the scan continues at the next node after this store's last page.
    pub has_next: bool,
}

impl Continuation {
    /// Returns the page with the store's cursor replaced by the ring's cursor. `answers` holds the
    /// store's answer to `INFO`, if that was sent, and then the page.
    pub(crate) fn apply(self, answers: &[Bytes]) -> Option<Bytes> {
        let (answer, info) = answers.split_last()?;
        let info = String::from_utf8_lossy(info.first().map_or(&[], |info| &info[..]));
        let here = self.node.prefix(Info::parse(&info).text("run_id"));
        if self.given != 0 && u64::from(self.given) != here >> PREFIX_SHIFT {
            return Some(error_text::reply(error_text::OLD_CURSOR));
        }
        let elements = reply::elements(answer)?;
        let [cursor, page] = &elements[..] else {
            return None;
        };
        let digits = reply::string(cursor)?;
        let cursor: u64 = std::str::from_utf8(&digits).ok()?.parse().ok()?;
        let cursor = match cursor {
            0 if self.has_next => {
                let place = self.node.place + 1;
                ScannedNode { place, ..self.node }.prefix("")
            }
            0 => 0,
            _ => here | u64::from(u32::try_from(cursor).ok()?),
        };
        let mut out = BytesMut::with_capacity(answer.len() + 24);
        write::array(&mut out, 2);
        write::bulk(&mut out, cursor.to_string().as_bytes());
        out.extend_from_slice(page);
        Some(out.freeze())
    }
}
