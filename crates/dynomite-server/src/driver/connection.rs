//! One socket of the loop: its write queue, and its encryption.

use std::collections::VecDeque;
use std::io::{self, BufRead as _, IoSlice, Read as _, Write};

use bytes::{Buf as _, Bytes, BytesMut};
use dynomite_engine::Conn;

use crate::handshake::{Port, Secured};
use crate::limits::{FIRST_READ_BYTES, PIECES_PER_WRITE};
use crate::netflix_cipher::{CipherError, CipherLayer};
use crate::socket::{Socket, would_block};

/// The other side of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Party {
    /// A client, or a peer that has connected to us.
    At(Port),
    /// A program at the local socket.
    Local,
    /// A peer that we have dialled.
    Dialled,
    Store,
}

pub(super) enum Transport {
    Clear,
    Tls(Box<rustls::Connection>),
}

/// The result of one read.
pub(super) struct Arrival {
    pub(super) bytes: BytesMut,
    /// Nothing more comes after these bytes.
    pub(super) is_last: bool,
}

#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Connection {
    pub(super) socket: Socket,
    pub(super) transport: Transport,
    /// The encryption of Netflix's engine. It authenticates nobody, so the transport counts as clear.
    pub(super) cipher: Option<Box<CipherLayer>>,
    pub(super) party: Party,
    /// The engine's name for it; `None` once the engine has forgotten it.
    pub(super) owner: Option<Conn>,
    unwritten: VecDeque<Bytes>,
    /// Whether any bytes have arrived. The first bytes tell TLS from clear text.
    pub(super) has_spoken: bool,
    /// The socket may hold bytes. The system reports only new bytes, so this stays set until a read
    /// has taken all.
    pub(super) may_read: bool,
    /// The other side has closed: a short read does not mean that nothing is left to learn.
    pub(super) hung_up: bool,
    /// The end of the stream was read.
    pub(super) has_ended: bool,
    pub(super) is_paused: bool,
    /// The socket takes no bytes until the system reports room.
    pub(super) is_full: bool,
    /// Whether the system is asked to report room.
    pub(super) awaits_room: bool,
    /// It is to be closed when everything is written.
    pub(super) is_closing: bool,
    pub(super) is_queued_to_read: bool,
    pub(super) is_queued_to_write: bool,
}

impl Connection {
    pub(super) fn clear(socket: Socket, party: Party, owner: Conn) -> Self {
        Self {
            socket,
            transport: Transport::Clear,
            cipher: None,
            party,
            owner: Some(owner),
            unwritten: VecDeque::new(),
            has_spoken: false,
            may_read: false,
            hung_up: false,
            has_ended: false,
            is_paused: false,
            is_full: false,
            awaits_room: false,
            is_closing: false,
            is_queued_to_read: false,
            is_queued_to_write: false,
        }
    }

    pub(super) fn secured(secured: Secured, party: Party, owner: Conn) -> Self {
        Self {
            transport: Transport::Tls(secured.tls),
            has_spoken: true,
            // The first request may have arrived with the end of the handshake.
            may_read: true,
            ..Self::clear(secured.socket, party, owner)
        }
    }

    pub(super) fn tls(&self) -> Option<&rustls::Connection> {
        match &self.transport {
            Transport::Tls(tls) => Some(tls),
            Transport::Clear => None,
        }
    }

    pub(super) fn wants_read(&self) -> bool {
        self.may_read && !self.is_paused && !self.has_ended
    }

    /// Reads once, through `scratch`: thousands of idle connections hold no read buffers.
    pub(super) fn read(&mut self, scratch: &mut [u8]) -> io::Result<Arrival> {
        let scratch = if self.has_spoken {
            scratch
        } else {
            &mut scratch[..FIRST_READ_BYTES]
        };
        let (count, is_last) = match (&self.socket).read(scratch) {
            Ok(count) => (count, count == 0),
            Err(error) if would_block(&error) => (0, false),
            Err(error) => return Err(error),
        };
        // A short read has emptied the socket; asking again would only cost a system call.
        self.may_read = count == scratch.len() || (count > 0 && self.hung_up);
        let wire = &scratch[..count];
        let mut arrival = match &mut self.transport {
            Transport::Clear => Arrival {
                bytes: BytesMut::from(wire),
                is_last: false,
            },
            Transport::Tls(tls) => decrypt(tls, wire)?,
        };
        arrival.is_last |= is_last;
        self.has_ended = arrival.is_last;
        Ok(arrival)
    }

    pub(super) fn push(&mut self, mut bytes: Bytes) -> Result<(), CipherError> {
        if let Some(cipher) = &mut self.cipher {
            bytes = cipher.encrypt(bytes)?;
        }
        if !bytes.is_empty() {
            self.unwritten.push_back(bytes);
        }
        Ok(())
    }

    pub(super) fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty() || self.tls().is_some_and(|tls| tls.wants_write())
    }

    /// Writes as much as the socket accepts. Returns how many of the pushed bytes have left.
    pub(super) fn write(&mut self) -> io::Result<usize> {
        if self.is_closing {
            self.socket.hold_back();
        }
        let mut total = 0;
        while !self.is_full {
            match self.write_once() {
                Ok(Some(count)) => total += count,
                Ok(None) => break,
                Err(error) if would_block(&error) => self.is_full = true,
                Err(error) => return Err(error),
            }
        }
        Ok(self.cipher.as_mut().map_or(total, |it| it.sent(total)))
    }

    /// `None` when nothing is left. Bytes are encrypted only when the earlier records have left,
    /// so the engine sees how much a slow reader holds.
    fn write_once(&mut self) -> io::Result<Option<usize>> {
        let unwritten = &mut self.unwritten;
        match &mut self.transport {
            Transport::Tls(tls) if tls.wants_write() => {
                tls.write_tls(&mut &self.socket).map(|_| Some(0))
            }
            Transport::Tls(tls) if unwritten.is_empty() && self.is_closing => {
                // Only the first call makes a record.
                tls.send_close_notify();
                Ok(tls.wants_write().then_some(0))
            }
            _ if unwritten.is_empty() => Ok(None),
            Transport::Tls(tls) => hand_over(unwritten, tls.writer()).map(Some),
            Transport::Clear => hand_over(unwritten, &self.socket).map(Some),
        }
    }
}

/// Writes from the front of `queue`, and removes what was taken.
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

fn decrypt(tls: &mut rustls::Connection, mut wire: &[u8]) -> io::Result<Arrival> {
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
            return Ok(Arrival { bytes, is_last });
        }
        tls.read_tls(&mut wire)?;
    }
}
