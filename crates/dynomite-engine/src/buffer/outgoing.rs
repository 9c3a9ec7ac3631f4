//! Queues the bytes that one connection has yet to send.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::dnode;
use dynomite_protocol::dnode::{Header, Kind, Tag};

/// The size below which a chunk is copied into a shared buffer, so that one socket write sends many
/// chunks. Larger chunks are queued without a copy.
const COPY_BELOW: usize = 16 * 1024;
/// Like [`COPY_BELOW`], but for requests and log entries. It is lower because their buffers stay in
/// memory anyway. So it costs nothing that an uncopied slice keeps its whole buffer alive.
const SHARE_FROM: usize = 2 * 1024;

/// The size limit of a buffer into which small chunks are copied. A buffer that kept growing would
/// be reallocated again and again.
const PIECE_BYTES: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    whole: VecDeque<Bytes>,
    tail: BytesMut,
    /// The length of the previous buffer of copied chunks. The next buffer is allocated with this
    /// capacity, because it usually grows as long.
    last_piece: usize,
    /// Bytes that were pushed and not yet reported as sent.
    unsent: usize,
    /// Whether the owner has put this connection on its list of connections with bytes to send.
    listed: bool,
    /// Whether sending is paused. The bytes are then kept for a new connection that will replace
    /// the current connection.
    is_held: bool,
}

impl Outgoing {
    pub(crate) fn push(&mut self, bytes: &Bytes) {
        self.add(bytes, COPY_BELOW);
    }

    /// Pushes bytes for a store or a peer, with fewer copies.
    pub(crate) fn share(&mut self, bytes: &Bytes) {
        self.add(bytes, SHARE_FROM);
    }

    fn add(&mut self, bytes: &Bytes, copy_below: usize) {
        self.unsent += bytes.len();
        if bytes.len() < copy_below {
            if self.tail.len() + bytes.len() > PIECE_BYTES {
                self.seal();
            }
            self.tail().extend_from_slice(bytes);
        } else {
            self.seal();
            self.whole.push_back(bytes.clone());
        }
    }

    pub(crate) fn write(&mut self, write: impl FnOnce(&mut BytesMut)) {
        let before = self.tail.len();
        write(self.tail());
        self.unsent += self.tail.len() - before;
    }

    /// Appends the header of a peer message, for a payload of `payload` bytes.
    pub(crate) fn header(&mut self, id: u64, kind: Kind, same_dc: bool, tag: Tag, payload: usize) {
        let header = Header {
            id,
            kind,
            encrypted: false,
            same_dc,
            tag,
        };
        self.write(|out| dnode::write_header(out, &header, payload));
    }

    fn tail(&mut self) -> &mut BytesMut {
        if self.tail.capacity() == 0 {
            self.tail = BytesMut::with_capacity(self.last_piece);
        }
        &mut self.tail
    }

    /// Takes the buffer of copied chunks together with its allocation, so that an idle connection
    /// holds no memory.
    fn take_tail(&mut self) -> Option<Bytes> {
        if self.tail.is_empty() {
            return None;
        }
        self.last_piece = self.tail.len().min(PIECE_BYTES);
        Some(std::mem::take(&mut self.tail).freeze())
    }

    fn seal(&mut self) {
        let piece = self.take_tail();
        self.whole.extend(piece);
    }

    pub(crate) fn pop(&mut self) -> Option<Bytes> {
        if self.is_held {
            return None;
        }
        self.whole.pop_front().or_else(|| self.take_tail())
    }

    pub(crate) fn sent(&mut self, count: usize) {
        self.unsent = self.unsent.saturating_sub(count);
    }

    pub(crate) fn unsent(&self) -> usize {
        self.unsent
    }

    pub(crate) fn set_held(&mut self, is_held: bool) {
        self.is_held = is_held;
    }

    /// Marks the connection as listed. Returns true if it was not listed before, so that the owner
    /// must add it to its list of connections with bytes to send.
    pub(crate) fn enlist(&mut self) -> bool {
        !std::mem::replace(&mut self.listed, true)
    }

    /// Like [`pop`](Self::pop). After `None` the owner takes the connection off its list.
    pub(crate) fn pop_listed(&mut self) -> Option<Bytes> {
        let bytes = self.pop();
        self.listed = bytes.is_some();
        bytes
    }

    /// Simulates a receiver that has stopped reading, without allocating the unsent bytes.
    #[cfg(any(test, feature = "mutations"))]
    pub(crate) fn pretend_unsent(&mut self, bytes: usize) {
        self.unsent = bytes;
    }

    pub(crate) fn clear(&mut self) {
        let listed = self.listed;
        *self = Self::default();
        self.listed = listed;
    }
}
