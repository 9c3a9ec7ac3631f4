//! Reads from and writes to sockets, including TLS. This work does not need the IO loop's lock, so
//! several threads do it at once.

use std::collections::VecDeque;
use std::io::{self, BufRead as _, IoSlice, Read as _, Write};
use std::sync::Arc;

use bytes::{Buf as _, Bytes, BytesMut};

use crate::limits::PIECES_PER_WRITE;
use crate::socket::{Socket, would_block};

/// The part of a connection that a thread borrows for one read or one write.
pub(super) struct Stream {
    pub(super) socket: Arc<Socket>,
    pub(super) tls: Option<Box<rustls::Connection>>,
}

pub(super) struct Reading {
    pub(super) stream: Stream,
    pub(super) is_first: bool,
    /// The most bytes to read.
    pub(super) room: usize,
    /// Whether the other side is this node's own store, which on a follower replicates from the
    /// engine.
    pub(super) is_feed: bool,
    pub(super) arrival: io::Result<Arrival>,
}

#[derive(Default)]
pub(super) struct Arrival {
    pub(super) bytes: BytesMut,
    pub(super) was_empty: bool,
    /// The read filled its buffer, so the socket may hold more.
    pub(super) was_full: bool,
    /// The stream ends after these bytes.
    pub(super) is_last: bool,
}

impl Reading {
    /// Reads into the thread's shared buffer `scratch`, so that thousands of idle connections need
    /// no read buffers of their own.
    pub(super) fn run(&mut self, scratch: &mut [u8]) {
        self.arrival = self.stream.read(&mut scratch[..self.room]);
        // Send the TCP ACK to a replicating store at once. After a partial resync, the store leaves
        // Nagle's algorithm on. It would then delay its next `REPLCONF ACK` until this TCP ACK
        // arrives, and a client may be waiting for that `REPLCONF ACK`.
        if self.is_feed {
            self.stream.socket.acknowledge();
        }
    }
}

/// A pending write that a thread performs without the lock. It writes until the socket is full or
/// no bytes are left.
pub(super) struct Writing {
    pub(super) stream: Stream,
    pub(super) unwritten: VecDeque<Bytes>,
    /// The connection is closed after these bytes.
    pub(super) is_last: bool,
    /// How many bytes of `unwritten` were sent.
    pub(super) count: usize,
    /// `WouldBlock` if the socket is full.
    pub(super) outcome: io::Result<()>,
}

impl Writing {
    pub(super) fn run(&mut self) {
        if self.is_last {
            self.stream.socket.hold_back();
        }
        self.outcome = loop {
            match self.write_once() {
                Ok(Some(count)) => self.count += count,
                Ok(None) => break Ok(()),
                Err(error) => break Err(error),
            }
        };
    }

    /// Writes once, and returns how many bytes of `unwritten` were consumed, or `None` if nothing
    /// is left to write.
    ///
    /// New bytes are encrypted only after the earlier TLS records were sent. Unsent bytes thus stay in
    /// `unwritten`, where the engine can count them to detect a slow reader.
    fn write_once(&mut self) -> io::Result<Option<usize>> {
        let (unwritten, mut socket) = (&mut self.unwritten, &*self.stream.socket);
        match &mut self.stream.tls {
            Some(tls) if tls.wants_write() => tls.write_tls(&mut socket).map(|_| Some(0)),
            Some(tls) if unwritten.is_empty() && self.is_last => {
                // Calling this repeatedly is harmless, because only the first call queues a
                // `close_notify`.
                tls.send_close_notify();
                Ok(tls.wants_write().then_some(0))
            }
            _ if unwritten.is_empty() => Ok(None),
            Some(tls) => hand_over(unwritten, tls.writer()).map(Some),
            None => hand_over(unwritten, socket).map(Some),
        }
    }
}

impl Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<Arrival> {
        let (count, has_ended) = match (&*self.socket).read(buffer) {
            Ok(count) => (count, count == 0),
            Err(error) if would_block(&error) => (0, false),
            Err(error) => return Err(error),
        };
        let (bytes, is_last) = match &mut self.tls {
            Some(tls) => decrypt(tls, &buffer[..count])?,
            None => (BytesMut::from(&buffer[..count]), false),
        };
        Ok(Arrival {
            bytes,
            was_empty: count == 0,
            was_full: count == buffer.len(),
            is_last: is_last || has_ended,
        })
    }
}

/// Writes from the front of `queue`, and removes the bytes that were written.
fn hand_over(queue: &mut VecDeque<Bytes>, mut to: impl Write) -> io::Result<usize> {
    let taken = if queue.len() == 1 {
        to.write(&queue[0])?
    } else {
        let mut pieces = [IoSlice::new(&[]); PIECES_PER_WRITE];
        for (piece, bytes) in pieces.iter_mut().zip(&*queue) {
            *piece = IoSlice::new(bytes);
        }
        to.write_vectored(&pieces[..queue.len().min(PIECES_PER_WRITE)])?
    };
    if taken == 0 {
        return Err(io::ErrorKind::WriteZero.into());
    }
    let mut rest = taken;
    while let Some(front) = queue.front_mut() {
        if front.len() > rest {
            front.advance(rest);
            break;
        }
        rest -= front.len();
        queue.pop_front();
    }
    Ok(taken)
}

/// Returns the plaintext, and whether the other side has closed the connection.
fn decrypt(tls: &mut rustls::Connection, mut wire: &[u8]) -> io::Result<(BytesMut, bool)> {
    let mut bytes = BytesMut::with_capacity(wire.len());
    loop {
        let state = tls.process_new_packets();
        let state = state.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let mut reader = tls.reader();
        while let Ok(chunk @ [_, ..]) = reader.fill_buf() {
            let count = chunk.len();
            bytes.extend_from_slice(chunk);
            reader.consume(count);
        }
        let is_last = state.peer_has_closed();
        if is_last || wire.is_empty() {
            return Ok((bytes, is_last));
        }
        tls.read_tls(&mut wire)?;
    }
}
