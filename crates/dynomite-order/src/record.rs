//! Encodes everything that a replica writes to its volume as records with a checksum.
//!
//! ```text
//!   format │ length of the content │ content │ checksum of the three
//! ```
//!
//! Numbers are eight bytes, and the content is encoded like a message.

use std::hash::Hasher as _;

use bytes::{Bytes, BytesMut};
use siphasher::sip::SipHasher13;

use crate::wire::{Field, Sink};

/// The version of the record format. `tests/recorded/` has a sample of each file in this format.
const FORMAT: u64 = 1;
/// Byte strings of at least this length are referenced instead of copied.
const SHARED_BYTES: usize = 64 << 10;

#[derive(Default)]
struct Pieces {
    closed: Vec<Bytes>,
    open: BytesMut,
}

impl Sink for Pieces {
    fn copy(&mut self, bytes: &[u8]) {
        self.open.extend_from_slice(bytes);
    }

    fn share(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_BYTES {
            return self.copy(bytes);
        }
        self.closed
            .extend([self.open.split().freeze(), bytes.clone()]);
    }
}

fn checksum(pieces: &[Bytes]) -> u64 {
    let mut hasher = SipHasher13::new();
    for piece in pieces {
        hasher.write(piece);
    }
    hasher.finish()
}

fn numbers(numbers: &[u64]) -> Bytes {
    numbers.iter().flat_map(|it| it.to_le_bytes()).collect()
}

pub(crate) fn length(pieces: &[Bytes]) -> u64 {
    pieces.iter().map(|it| it.len() as u64).sum()
}

/// Encodes `content` as a record, in pieces that the caller writes one after the other.
pub(crate) fn seal(content: &impl Field) -> Vec<Bytes> {
    let mut sink = Pieces::default();
    content.put(&mut sink);
    let mut pieces = sink.closed;
    pieces.push(sink.open.freeze());
    pieces.insert(0, numbers(&[FORMAT, length(&pieces)]));
    pieces.push(numbers(&[checksum(&pieces)]));
    pieces
}

/// Decodes the next record; `None` if it is torn, corrupt, or from a newer release.
pub(crate) fn unseal<T: Field>(from: &mut Bytes) -> Option<T> {
    let whole = from.clone();
    let (format, mut content) = <(u64, Bytes)>::take(from)?;
    let covered = whole.slice(..whole.len() - from.len());
    let is_intact = format == FORMAT && u64::take(from)? == checksum(&[covered]);
    is_intact.then(|| T::take(&mut content))?
}
